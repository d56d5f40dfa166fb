/** Starts the work of a `once` call and never finishes it. */
const [library, url] = process.argv.slice(2)
const { connect } = await import(`${library}/index.js`)

const holdfast = await connect(url, { ttlMs: 6000, commandTimeoutMs: 20_000 })
await holdfast.once('killed', () => {
  console.log('working')
  return new Promise(() => setInterval(() => {}, 1000))
})
