export function embedSql(folder: string): string
