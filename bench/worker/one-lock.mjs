// A short-lived program, such as a cron job. It loads nothing of the suite.
const { connect } = await import(process.argv[2])
const holdfast = await connect(process.env.HOLDFAST_URL)
await holdfast.mutex('one-lock').run(() => {})
await holdfast.close()
