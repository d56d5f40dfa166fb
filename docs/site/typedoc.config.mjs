import { resolve } from 'node:path'
import { Converter, ReflectionKind } from 'typedoc'
import { entryPoints } from '../../scripts/build/entry-points.mjs'

/** @type {Map<string, string>} The import path of each entry point, by source file. */
const importPaths = new Map(
  entryPoints.map(({ specifier, path }) => [resolve('../../src', `${path}.ts`), specifier]),
)

/**
 * Names each module by its import path instead of its source folder.
 * @param {import('typedoc').Application} app
 */
function nameModules(app) {
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, (context) => {
    for (const module of context.project.getChildrenByKind(ReflectionKind.Module)) {
      module.name = importPaths.get(
        resolve(context.getSymbolFromReflection(module).valueDeclaration.fileName),
      )
    }
  })
}

export default {
  entryPoints: [...importPaths.keys()],
  name: 'API reference',
  tsconfig: '../../tsconfig.build.json',
  readme: 'none',
  out: 'pages/api',
  sort: ['source-order'],
  disableGit: true,
  disableSources: true,
  excludeInternal: true,
  excludePrivate: true,
  validation: {
    notExported: false,
    invalidLink: true,
    notDocumented: true,
  },
  requiredToBeDocumented: ['Class', 'Interface', 'Function', 'TypeAlias', 'Variable', 'Method'],
  intentionallyNotDocumented: [
    'holdfast.JsonResult.__type.toJSON',
    'holdfast/nestjs.LockedDecorator.__type.M',
    'holdfast/nestjs.ScheduledDecorator.__type.M',
  ],
  skipErrorChecking: true,
  treatWarningsAsErrors: true,
  plugin: ['typedoc-plugin-markdown', nameModules],
  router: 'module',
  entryFileName: 'index',
  modulesFileName: 'index',
  hidePageHeader: true,
  hideBreadcrumbs: true,
  useCodeBlocks: true,
  parametersFormat: 'table',
  interfacePropertiesFormat: 'table',
  classPropertiesFormat: 'table',
  sanitizeComments: true,
  excludeExternals: true,
}
