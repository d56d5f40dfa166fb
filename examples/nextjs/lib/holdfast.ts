import { createHoldfast, type Holdfast } from 'holdfast'

// Next.js evaluates this module once for each of its bundles, and again on each hot reload.
const cache = globalThis as { holdfast?: Holdfast }

// It connects on first use, so `next build` needs neither the variable nor a server.
cache.holdfast ??= createHoldfast({ url: process.env['HOLDFAST_URL'] })

export const holdfast: Holdfast = cache.holdfast
