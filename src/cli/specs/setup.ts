import { type CommandSpec, HELP_OPTION } from '../common/spec.ts'

export const POSTGRES: CommandSpec = {
  name: 'postgres',
  summary: 'Print the schema of the locks in PostgreSQL.',
  usage: ['postgres schema'],
  description: [
    'Prints the SQL that makes the schema. It is needed only where programs may not make it ' +
      'themselves, or where migrations are kept.',
  ],
  options: [HELP_OPTION],
  examples: [
    { text: 'As the owner of the database.', line: 'holdfast postgres schema | psql "$DATABASE"' },
    { text: 'As a migration.', line: 'holdfast postgres schema > migrations/0042_holdfast.sql' },
  ],
  firstArgument: ['schema'],
}

export const COMPLETION: CommandSpec = {
  name: 'completion',
  summary: 'Print the completions for a shell.',
  usage: ['completion <bash|zsh|fish>'],
  description: [
    'Prints a script that lets the shell complete commands, options and names of locks.',
  ],
  options: [HELP_OPTION],
  examples: [
    { text: 'In ~/.bashrc.', line: 'source <(holdfast completion bash)' },
    {
      text: 'For fish.',
      line: 'holdfast completion fish > ~/.config/fish/completions/holdfast.fish',
    },
  ],
  firstArgument: ['bash', 'zsh', 'fish'],
}
