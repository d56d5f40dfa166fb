export function embedLua(folder: string): string
