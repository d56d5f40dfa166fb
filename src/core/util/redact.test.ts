import { expect, it } from 'vitest'
import { redact, redactReport } from './redact.ts'

it.each([
  ['postgres://me:hunter2@db/app failed', 'postgres://…@db/app failed'],
  ['redis://:hun/ter@2#x@db:6379', 'redis://…@db:6379'],
  ['postgres://me:123/abc@db', 'postgres://…@db'],
  ['redis://a:b@one,redis://c:d@two', 'redis://…@one,redis://…@two'],
  ['https://ghp_abc@git.example/@scope/x?to=a@b', 'https://…@git.example/@scope/x?to=a@b'],
  ['https://me:hun/ter2@api.example/v1', 'https://…@api.example/v1'],
  ["host=db password='a b' PGPASSWORD=c", 'host=db password=… PGPASSWORD=…'],
  ['GET /v1?api_key=abc&page=2&access_token=def', 'GET /v1?api_key=…&page=2&access_token=…'],
  ['{"user":"me","clientSecret":"a\\"b"}', '{"user":"me","clientSecret":…}'],
  ["{ apiKey: 'abc' }", '{ apiKey: … }'],
  ['{"password":"cut off', '{"password":…'],
  ['mysqldump -uroot -pSECRET shop', 'mysqldump -uroot -p… shop'],
  ["mysql -p'a b' shop", 'mysql -p… shop'],
  ['deploy --api-key abc --force', 'deploy --api-key … --force'],
  ['Authorization: Bearer abc.def', 'Authorization: Bearer …'],
  ['Authorization: ApiKey abc', 'Authorization: ApiKey …'],
  ['X-Auth-Token: abc', 'X-Auth-Token: …'],
  ['rejected Bearer eyJhbGciOiJIUzI1.e30.abc', 'rejected Bearer …'],
  ['{"body":"{\\"password\\":\\"abc\\"}"}', '{"body":"{\\"password\\":…}"}'],
  ["SET password = 'abc'", 'SET password = …'],
  ['DB_PASS=abc passphrase=def', 'DB_PASS=… passphrase=…'],
  ['curl -s -u me:abc https://api.example', 'curl -s -u me:… https://api.example'],
  ['redis://:hun"ter2@db', 'redis://…@db'],
  ['mysqldump -psecret shop', 'mysqldump -p… shop'],
  ['backup.sh -pS3cret', 'backup.sh -p…'],
  ['sshpass -p abc ssh -p 22 db', 'sshpass -p … ssh -p 22 db'],
  ['mongodump -u me -p abc && mkdir -p /srv', 'mongodump -u me -p … && mkdir -p /srv'],
  ["docker login -u me -p 'a b' registry", 'docker login -u me -p … registry'],
  ['sqlcmd -U sa -P abc -Q x', 'sqlcmd -U sa -P … -Q x'],
  ['mysql --password=ab&cd shop', 'mysql --password=… shop'],
  ['sh -c "mysql --password=\\"abc\\" shop"', 'sh -c "mysql --password=… shop"'],
  ['redis-cli -h db -a abc save', 'redis-cli -h db -a … save'],
])('redacts %s', (text, expected) => {
  expect(redact(text)).toBe(expected)
  expect(redact(expected)).toBe(expected)
})

it.each([
  'https://api.example.com/users?email=a@b.example',
  'http://localhost:3000/@me',
  'http://[::1]:80/a@b',
  'wss://chat.example#a@b',
  'postgres://db:5432/app?application_name=a@b',
  's3://bucket/a@b.png',
  '    at run (file:///app/node_modules/@nestjs/core/index.js:1:2)',
  '{"url":"http://localhost:80","by":"a@b.example"}',
  'Invalid token: expired, author=me',
  'mkdir -p /srv && find . -print0 -path x --port 80',
  'ssh -p2222 db terraform apply -parallelism=10 && gcc -pthread',
  'docker run -u 1000:1000 -p8080:80 app',
  'option --token is required, and --password requires a value',
  'Unexpected token: "}"',
  'Missing bearer token, bypass=true',
  "mysqldump: Got error: 1045: Access denied for user 'root'@'localhost' (using password: YES)",
  'password authentication failed for user "app"',
  'mysql -u root -p shop && docker run --name mongo -p 27017:27017 mongo && ls -a /srv',
])('keeps %s', (text) => expect(redact(text)).toBe(text))

it('redacts a word of several megabytes', () => {
  expect(redact(`a://b:${'secret'.repeat(2e6)}@c`)).toBe('a://…')
  expect(redact(`token="${'secret'.repeat(2e6)}"`)).toBe('token=…')
})

const STARTS = ['a://b:', 'https://', '?', 'token="', '--', 'mysql -p', 'curl -u ', 'mongosh ']
const PIECES = ['a', ' ', ':', '@', '?', '?a', '-', '"', '\\', '://', ' -p', ' -p ', ' -u ']

it.each(STARTS)('takes linear time for a long run after %j', (start) => {
  for (const piece of [...PIECES, start]) {
    const text = start + piece.repeat(65_000 / piece.length)
    const before = process.cpuUsage()
    redact(text)
    // CPU time does not depend on the machine's load. A quadratic pattern needs several seconds.
    expect(process.cpuUsage(before).user / 1000, piece).toBeLessThan(1500)
  }
})

it('redacts the errors of a report at any depth, and nothing else', () => {
  const report = (secret: string) => ({
    name: 'token=7',
    ttlMs: Number.POSITIVE_INFINITY,
    recovery: null,
    about: { label: 'token=7', note: 'ssh://deploy@w1' },
    runs: [{ error: secret, failure: { stack: secret, errors: [{ cause: { message: secret } }] } }],
  })
  expect(redactReport(report('token=abc'))).toEqual(report('token=…'))
})
