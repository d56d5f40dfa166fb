/** A `Temporal.Instant` or `Temporal.ZonedDateTime`. The type needs no Temporal declarations. */
export interface ExactTime {
  readonly epochMilliseconds: number
}

/** The Unix milliseconds of a `Date`, an `ExactTime` or a library's date. Otherwise `NaN`. */
export function timeOf(date: unknown): number {
  // `null` and an empty array would be converted to 1970.
  if (typeof date !== 'object' || date === null || Array.isArray(date)) return Number.NaN
  try {
    return Number('epochMilliseconds' in date ? date.epochMilliseconds : date)
  } catch {
    // Temporal's other types refuse the conversion, with an error that names no argument.
    return Number.NaN
  }
}
