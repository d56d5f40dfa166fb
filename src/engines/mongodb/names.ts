import { findNames } from '../kit/find-names.ts'
import type { NameQuery } from '../kit/index.ts'
import type { Document } from './driver.ts'
import { BAD_VALUE, codeOf } from './errors.ts'
import { listingKey, nameRange } from './schema.ts'

/** Implements `LogStore.names`. Unlike `$$NOW`, the literal date `now` can select a partial index. */
export async function listNames(
  query: NameQuery,
  now: unknown,
  send: (pipeline: readonly Document[], hint?: Document) => Promise<Document[]>,
): Promise<readonly string[]> {
  const field = `listed.${query.listing}`
  const onlyListed = { $match: { [field]: { $gt: now } } }
  const onlyName = { $project: { _id: 1 } }
  // Results are most of the documents, so the planner's preference for `_id` suits them.
  if (query.listing === 'result') {
    return (await send([onlyListed, ...pageStages(query), onlyName])).map(nameOf)
  }
  return await findNames(query, {
    async byTime(rest, maxListed) {
      const $facet = { page: pageStages(rest), excess: [{ $skip: maxListed }] }
      const pipeline = [onlyListed, { $limit: maxListed + 1 }, onlyName, { $facet }]
      const [reply] = await send(pipeline, listingKey(query.listing)).catch((error: unknown) => {
        // The index is missing, hidden or still being built.
        if (codeOf(error) === BAD_VALUE) return send(pipeline)
        throw error
      })
      const { page, excess } = reply as Record<keyof typeof $facet, Document[]>
      return excess.length > 0 ? undefined : page.map(nameOf)
    },
    async byName(rest) {
      const $project = { isListed: { $gt: [`$${field}`, now] } }
      const documents = await send([...pageStages(rest), { $project }])
      return documents.map((each) => ({ name: nameOf(each), isListed: each['isListed'] === true }))
    },
  })
}

function pageStages(query: NameQuery): Document[] {
  return [{ $match: { _id: nameRange(query) } }, { $sort: { _id: 1 } }, { $limit: query.limit }]
}

function nameOf(document: Document): string {
  return document['_id'] as string
}
