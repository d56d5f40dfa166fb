// A chat route for the AI SDK that answers one message at a time.
// Read docs/guides/streamed-responses.md before you copy it.
import {
  convertToModelMessages,
  createUIMessageStream,
  createUIMessageStreamResponse,
  generateId,
  type LanguageModel,
  streamText,
  type UIMessage,
} from 'ai'
import type { Holdfast } from 'holdfast'

interface Chat {
  id: string
  model: LanguageModel
  load(): Promise<UIMessage[]>
  save(messages: UIMessage[]): Promise<void>
}

function onError(error: unknown) {
  console.error(error)
  return 'The reply failed.'
}

export function chatRoute(holdfast: Holdfast, request: Request, chat: Chat, message: UIMessage) {
  const mutex = holdfast.mutex(`chat:${chat.id}`, { maxHoldMs: 600_000, timeoutMs: 60_000 })
  const stream = createUIMessageStream({
    execute: ({ writer }) =>
      mutex.run(
        async (lease) => {
          const originalMessages = [...(await chat.load()), message]
          // Stop can leave a tool call without a result, which would fail every later message.
          const messages = await convertToModelMessages(originalMessages, {
            ignoreIncompleteToolCalls: true,
          })
          const abortSignal = AbortSignal.any([lease.signal, request.signal])
          const result = streamText({ model: chat.model, messages, abortSignal })
          const chunks = result.toUIMessageStream({
            originalMessages,
            generateMessageId: generateId,
            onError,
            async onFinish({ messages }) {
              lease.assertHeld()
              await chat.save(messages)
            },
          })
          // Not writer.merge(), which returns before the reply has ended.
          for await (const chunk of chunks) {
            // The reason of an abort can be Holdfast's error.
            writer.write(chunk.type === 'abort' ? { type: 'abort' } : chunk)
          }
        },
        { signal: request.signal },
      ),
    onError,
  })
  return createUIMessageStreamResponse({ stream })
}
