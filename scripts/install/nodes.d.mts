export function obtainNode(version: number | string): Promise<string>
export function obtainRuntime(runtime: 'bun' | 'deno'): Promise<string>
