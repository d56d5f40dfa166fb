import { type CommandSpec, HELP_OPTION } from '../common/arguments/spec.ts'

const ONCE_IN_SCHEMA =
  'once-in-schema prints the table of onceIn instead, which belongs beside your own tables.'

export const POSTGRES: CommandSpec = {
  name: 'postgres',
  summary: 'Print the PostgreSQL schema.',
  usage: ['postgres schema', 'postgres once-in-schema'],
  description: [
    'Prints the SQL that creates the schema. Use it if your application lacks the ' +
      'privileges to create the schema, or if you manage it with migrations.',
    ONCE_IN_SCHEMA,
  ],
  options: [HELP_OPTION],
  examples: [
    {
      text: 'Apply it as the database owner.',
      line: 'holdfast postgres schema | psql "$DATABASE"',
    },
    {
      text: 'Save it as a migration.',
      line: 'holdfast postgres schema > migrations/0042_holdfast.sql',
    },
    {
      text: 'Save the table of onceIn as a migration.',
      line: 'holdfast postgres once-in-schema > migrations/0043_once_in.sql',
    },
  ],
  firstArgument: ['schema', 'once-in-schema'],
}

export const MYSQL: CommandSpec = {
  name: 'mysql',
  summary: 'Print the MySQL and MariaDB schema.',
  usage: ['mysql schema', 'mysql once-in-schema'],
  description: [
    'Prints a script for the mysql client that creates the tables and procedures. Use it if your ' +
      'application lacks the privileges to create them.',
    ONCE_IN_SCHEMA,
  ],
  options: [HELP_OPTION],
  examples: [
    { text: 'Apply it to the database holdfast.', line: 'holdfast mysql schema | mysql holdfast' },
    { text: 'Save it for an administrator.', line: 'holdfast mysql schema > holdfast.sql' },
    {
      text: 'Save the table of onceIn as a migration.',
      line: 'holdfast mysql once-in-schema > migrations/0043_once_in.sql',
    },
  ],
  firstArgument: ['schema', 'once-in-schema'],
}

export const COMPLETION: CommandSpec = {
  name: 'completion',
  summary: 'Print a shell completion script.',
  usage: ['completion <bash|zsh|fish>'],
  description: ['Prints a script that completes commands, options and lock names.'],
  options: [HELP_OPTION],
  examples: [
    { text: 'For bash, add this to ~/.bashrc.', line: 'source <(holdfast completion bash)' },
    {
      text: 'Install the completions for fish.',
      line: 'holdfast completion fish > ~/.config/fish/completions/holdfast.fish',
    },
  ],
  firstArgument: ['bash', 'zsh', 'fish'],
}
