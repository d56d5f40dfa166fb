/** The first byte of a DER certificate or key, and of a PKCS #12 archive. */
const ASN1_SEQUENCE = 0x30

/**
 * Explains why TLS cannot read a certificate or key, or returns `undefined` if it looks like PEM.
 * Node ignores an unreadable CA, so the connection error would blame the server's certificate.
 */
export function pemProblem(contents: Uint8Array, isKey: boolean): string | undefined {
  const text = Buffer.from(contents).toString('utf8')
  const label = isKey ? 'PRIVATE KEY' : 'CERTIFICATE'
  const block = `(^\uFEFF?|\n)-----BEGIN [A-Z0-9 ]*${label}-----\\s*\n[^]*\n-----END `
  if (new RegExp(block).test(text)) return undefined
  const expected = `Expected PEM data, starting with the line -----BEGIN ${label}-----`
  if (text.trim() === '') return `is empty. ${expected}`
  if (text.includes('B\0E\0G\0I\0N')) return 'is encoded as UTF-16. Save it as UTF-8'
  if (text.includes(`${label}-----`)) {
    return 'is truncated, indented or has invalid line breaks. PEM needs LF or CRLF after each line'
  }
  if (contents[0] === ASN1_SEQUENCE) {
    const command = `openssl ${isKey ? 'pkey' : 'x509'} -inform der -in FILE -out FILE.pem`
    return `is binary (DER), not PEM. Convert it: ${command}`
  }
  if (/^.*\.(pem|crt|cer|key)\s*$/.test(text)) return `contains a file path. ${expected}`
  return `contains no ${label.toLowerCase()}. ${expected}`
}
