import type { VNode } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import type { NameGroups, Page, Query } from '../../protocol/views.ts'
import type { SetQuery } from '../lib/api.ts'
import { count, visible } from '../lib/format.ts'
import { Icon } from './icon.tsx'

interface Control {
  readonly label: string
  readonly query: Query
  readonly setQuery: SetQuery
}

/** Set if `/` was pressed before a search box was shown. */
let awaitsSearch = false

/** Handles the key `/`. On a page without a search box, it opens that of the locks. */
export function focusSearch(event: KeyboardEvent): void {
  const search = document.querySelector<HTMLInputElement>('input[type=search]')
  if (event.key !== '/' || event.ctrlKey || event.metaKey || event.target === search) return
  if (document.querySelector('dialog')) return
  event.preventDefault()
  search?.select()
  search?.focus()
  awaitsSearch = search === null
  // A page that is still loading may have a search box of its own.
  if (awaitsSearch && !document.querySelector('main > .empty')) location.hash = '#/locks'
}

export function Search({ label, query, setQuery }: Control): VNode {
  const input = useRef<HTMLInputElement>(null)
  useLayoutEffect(() => {
    if (awaitsSearch) input.current?.focus()
    awaitsSearch = false
  }, [])
  return (
    <div class="search">
      <Icon name="search" />
      <input
        ref={input}
        type="search"
        aria-label={label}
        aria-keyshortcuts="/"
        placeholder={label}
        maxLength={1024}
        spellcheck={false}
        value={query.search ?? ''}
        onInput={({ currentTarget }) => setQuery({ search: currentTarget.value })}
      />
      <kbd aria-hidden="true">/</kbd>
    </div>
  )
}

interface SelectProps extends Control {
  readonly field: 'filter' | 'sort'
  readonly options: Readonly<Record<string, string>>
}

export function Select({ label, field, options, query, setQuery }: SelectProps): VNode {
  return (
    <select
      aria-label={label}
      value={query[field] ?? ''}
      onChange={({ currentTarget }) => setQuery({ [field]: currentTarget.value })}
    >
      {Object.entries(options).map(([value, text]) => (
        <option key={value} value={value}>
          {text}
        </option>
      ))}
    </select>
  )
}

interface GroupsProps extends Control {
  readonly groups: NameGroups
  /** The number of items in all groups and outside them. */
  readonly matches: number
}

export function Groups({ label, groups, matches, query, setQuery }: GroupsProps): VNode {
  const button = (group: string, title: string, total: number): VNode => (
    <button
      key={group}
      type="button"
      title={title}
      aria-pressed={(query.group ?? '') === group}
      onClick={() => setQuery({ group })}
    >
      <span>{title}</span> <small>{total.toLocaleString()}</small>
    </button>
  )
  const hidden = groups.total - groups.items.length
  return (
    <div class="groups" role="group" aria-label={label}>
      {button('', 'All', matches)}
      {groups.items.map((group) => button(group.name, visible(group.name), group.count))}
      {hidden > 0 && <small>and {count(hidden, 'smaller group')}</small>}
    </div>
  )
}

export function Pager({
  page,
  setQuery,
}: {
  page: Page<unknown>
  setQuery: SetQuery
}): VNode | null {
  const { items, offset, size, total } = page
  if (total <= size) return null
  const [first, last, all] = [offset + 1, offset + items.length, total].map((n) =>
    n.toLocaleString(),
  )
  const turn = (event: Event, to: number): void => {
    if (to < 0 || to >= total) return
    setQuery({ offset: `${to}` })
    const list = (event.currentTarget as Element).parentElement?.previousElementSibling
    if (list && list.getBoundingClientRect().top < 0) list.scrollIntoView()
  }
  // A disabled button would lose the keyboard focus.
  const button = (text: string, to: number): VNode => (
    <button
      type="button"
      aria-disabled={to < 0 || to >= total}
      onClick={(event) => turn(event, to)}
    >
      {text}
    </button>
  )
  return (
    <div class="pager">
      <span class="muted">{`${first}–${last} of ${all}`}</span>
      {button('Previous', offset - size)}
      {button('Next', offset + size)}
    </div>
  )
}
