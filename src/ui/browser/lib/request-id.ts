/** A dialog sends one id with every confirmation, because the operator confirms again if a reply is lost. */
export function newRequestId(): number {
  return Math.floor(Math.random() * 2 ** 48)
}
