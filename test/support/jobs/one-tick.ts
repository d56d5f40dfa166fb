/** A pattern in UTC whose only tick this year is at the next full second. */
export function cronOfNextSecond(): string {
  const at = new Date(Date.now() + 1000)
  const time = `${at.getUTCSeconds()} ${at.getUTCMinutes()} ${at.getUTCHours()}`
  return `${time} ${at.getUTCDate()} ${at.getUTCMonth() + 1} *`
}
