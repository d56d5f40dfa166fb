// @module-tag posix
import { homedir } from 'node:os'
import { resolve } from 'node:path'
import { describe, expect, it } from 'vitest'
import { defaultPath, resolvePath } from './paths.ts'
import { machinePath } from './platform/machine-path.ts'

describe('the default path', () => {
  it.each([
    ['linux', {}, `${homedir()}/.local/state/holdfast/locks.db`],
    ['linux', { XDG_STATE_HOME: '/var/state' }, '/var/state/holdfast/locks.db'],
    ['linux', { XDG_STATE_HOME: 'relative' }, `${homedir()}/.local/state/holdfast/locks.db`],
    ['darwin', {}, `${homedir()}/Library/Application Support/holdfast/locks.db`],
    ['win32', { LOCALAPPDATA: '/c/local' }, '/c/local/holdfast/locks.db'],
    ['win32', {}, `${homedir()}/AppData/Local/holdfast/locks.db`],
  ])('is a file in the state directory of %s', (platform, env, path) => {
    expect(defaultPath(platform, env)).toBe(path)
  })
})

describe('the home directory', () => {
  const none = () => {
    throw new Error('no such user')
  }

  it('comes from the user database if HOME is unset or not absolute', () => {
    const path = '/home/ada/.local/state/holdfast/locks.db'
    for (const home of ['', '.', 'ada']) {
      expect(defaultPath('linux', {}, [() => home, () => '/home/ada'])).toBe(path)
    }
    expect(defaultPath('linux', {}, [none, () => '/home/ada'])).toBe(path)
  })

  it('causes a clear error if it is needed but unknown', () => {
    const problem = /this user has no home directory; use an explicit path.*or set HOME/
    for (const homes of [[none, none], [() => '']]) {
      expect(() => defaultPath('linux', {}, homes)).toThrow(problem)
    }
    expect(defaultPath('linux', { XDG_STATE_HOME: '/var/state' }, [none])).toMatch(/^\/var\/state/)
  })
})

describe('a path', () => {
  it.each([
    ['', defaultPath()],
    ['sqlite:', defaultPath()],
    ['sqlite://', defaultPath()],
    ['locks.db', resolve('locks.db')],
    ['sqlite:./locks.db', resolve('locks.db')],
    ['sqlite:/var/locks 100%.db', '/var/locks 100%.db'],
    ['SQLITE:///var/locks.db', '/var/locks.db'],
  ])('%j resolves to %s', (given, path) => {
    expect(resolvePath(given)).toBe(path)
  })

  it('has no slash before a drive letter, on Windows only', () => {
    expect(resolvePath('sqlite:///C:/locks.db', 'win32')).toBe(resolve('C:/locks.db'))
    for (const path of ['C:/locks.db', 'C:\\locks.db']) {
      expect(resolvePath(`sqlite://${path}`, 'win32')).toBe(resolve(path))
      expect(() => resolvePath(`sqlite://${path}`, 'linux')).toThrow(RangeError)
    }
    expect(resolvePath('sqlite:///C:/locks.db', 'linux')).toBe('/C:/locks.db')
  })

  it.each([
    [7, TypeError, 'path must be a string, got 7.'],
    [undefined, TypeError, 'path must be a string, got undefined.'],
    ['a\0b', RangeError, 'path must not contain NUL'],
    [':memory:', RangeError, "use connect('memory:')"],
    ['sqlite::memory:', RangeError, "use connect('memory:')"],
    ['file:locks.db', RangeError, 'path must be a file path'],
    ['sqlite://host/locks.db', RangeError, 'path must be a file path'],
  ])('is rejected if it is %j', (given, kind, message) => {
    expect(() => resolvePath(given)).toThrow(kind)
    expect(() => resolvePath(given)).toThrow(message)
  })
})

describe('the machine-wide file', () => {
  it.each([
    ['linux', '/var/lib/holdfast/locks.db'],
    ['darwin', '/Library/Application Support/holdfast/locks.db'],
  ])('on %s is %s', (platform, path) => {
    expect(machinePath(platform)).toBe(path)
  })

  it('is selected by sqlite://machine', () => {
    expect(resolvePath('sqlite://machine')).toBe(machinePath())
    expect(resolvePath(' sqlite://machine\n')).toBe(machinePath())
  })
})
