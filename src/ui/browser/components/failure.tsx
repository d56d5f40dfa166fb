import type { VNode } from 'preact'
import type { Failure } from '../../protocol/views.ts'
import { multiline, visible } from '../lib/format.ts'

/** An error with its stack, followed by its causes. */
export function FailureTree({ failure, prefix }: { failure: Failure; prefix?: string }): VNode {
  const { name = 'Error', code, message, stack, cause, errors = [] } = failure
  return (
    <div class="failure">
      <p>
        {prefix && <span class="muted">{prefix} </span>}
        <strong>
          {visible(name)}
          {code && ` [${visible(code)}]`}
        </strong>
        {message && `: ${multiline(message)}`}
      </p>
      {stack && <pre>{multiline(stack).replace(/^ +/gm, '')}</pre>}
      {errors.map((each, index) => (
        <FailureTree key={index} failure={each} prefix={`${index + 1}.`} />
      ))}
      {cause && <FailureTree failure={cause} prefix="Caused by" />}
    </div>
  )
}
