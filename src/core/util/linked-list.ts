/** The link fields of a list member. Only `LinkedList` may write them. */
export interface ListNode<T> {
  list: object | undefined
  previous: T | undefined
  next: T | undefined
}

/**
 * An intrusive doubly linked list for short-lived members. Under such churn a Map or Set keeps
 * reallocating its table, and one table in the old generation retains all later ones until a full
 * garbage collection.
 */
export class LinkedList<T extends ListNode<T>> {
  /** Only the list may write these three. */
  first: T | undefined
  last: T | undefined
  size = 0

  /** Appends a member, which must not be in any list. */
  add(member: T): void {
    member.list = this
    member.previous = this.last
    if (this.last === undefined) this.first = member
    else this.last.next = member
    this.last = member
    this.size += 1
  }

  /** Returns whether the member was in this list. */
  delete(member: T): boolean {
    if (member.list !== this) return false
    const { previous, next } = member
    if (previous === undefined) this.first = next
    else previous.next = next
    if (next === undefined) this.last = previous
    else next.previous = previous
    member.list = undefined
    member.previous = undefined
    member.next = undefined
    this.size -= 1
    return true
  }

  toArray(): T[] {
    const members: T[] = []
    for (let member = this.first; member !== undefined; member = member.next) members.push(member)
    return members
  }
}
