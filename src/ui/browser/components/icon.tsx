import type { VNode } from 'preact'

const PATHS = {
  overview: 'M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z',
  lock: 'M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4M12 15v2',
  graph: 'M3 4h6v5H3zM3 15h6v5H3zM16 9.5h5v5h-5zM9 6.5h3.5v11H9M12.5 12H16',
  process: 'M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01',
  activity: 'M3 12h4l3-8 4 16 3-8h4',
  calendar: 'M4 6h16v15H4zM4 11h16M8 3v5M16 3v5',
  clock: 'M3 12a9 9 0 1 0 18 0 9 9 0 1 0-18 0M12 7v5l3 2',
  alert: 'M12 4 2.5 20h19zM12 10v4M12 17h.01',
  cycle: 'M4 11a8 8 0 0 1 15-3M20 3v5h-5M20 13a8 8 0 0 1-15 3M4 21v-5h5',
  check: 'M5 13l5 5L19 7',
  search: 'M4 11a7 7 0 1 0 14 0 7 7 0 1 0-14 0M16 16l5 5',
  pause: 'M9 5v14M15 5v14',
  play: 'M7 5v14l12-7z',
}

export type IconName = keyof typeof PATHS

export function Icon({ name }: { name: IconName }): VNode {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  )
}
