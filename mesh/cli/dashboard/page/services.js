// The list of services, with the causes of problems first.

import { Feed } from './api.js';
import { h, patch } from './dom.js';
import { command, count } from './format.js';
import { periodOptions, route, serviceLink } from './route.js';
import { OLDER_EVERY_MS, SEVERITY, figures, groupBy, idOf, olderFigures, problemIndex, problemsUrl, providerName,
  serviceHealth, services, sumBy, withQuiet } from './traffic.js';
import { empty, healthStatus, limitNote, loading, matchesSearch, namespaceChoice, periodText, searchBox,
  table, trafficColumns } from './widgets.js';

const ROWS_MAX = 250;

export function servicesView() {
  const traffic = new Feed(2000, () => [
    figures({ namespace: route.params.ns }),
    figures({ namespace: route.params.ns, by: 'version' }),
    figures({ namespace: route.params.ns, by: 'provider', direction: 'target' }),
    problemsUrl(),
  ]);
  const older = new Feed(OLDER_EVERY_MS, () => olderFigures({ namespace: route.params.ns }));

  function items() {
    const totals = sumBy(withQuiet(traffic.data[0].history, older.data, idOf), idOf);
    const versions = groupBy([...traffic.data[1].history, ...traffic.data[2].history], idOf);
    const problems = problemIndex(traffic.data[3]);
    const outside = [...totals].filter(([id, row]) => !services().has(id) && !row.quiet);
    return [...services(), ...outside]
      .filter(([, s]) => (!route.params.ns || s.namespace === route.params.ns) && matchesSearch(s.service))
      .map(([id, s]) => {
        const row = totals.get(id);
        const parts = sumBy(versions.get(id) ?? [], (r) => providerName(r) || r.version);
        return { ...s, id, row, health: serviceHealth(problems.find(id), row, parts) };
      })
      .sort((a, b) => problems.compare(a, b) || SEVERITY[b.health.level] - SEVERITY[a.health.level]);
  }

  const columns = [
    { title: 'Service', cell: (s) => h('a.strong', { href: serviceLink(s) }, s.service) },
    { title: 'Namespace', cell: (s) => s.namespace },
    { title: 'State', cell: (s) => healthStatus(s.health) },
    { title: 'Ports', cell: (s) => s.ports?.map((p) => `${p.port}/${p.protocol}`).join(', ') },
    { title: 'Versions', optional: true, cell: (s) => s.subsets?.join(', ') || null },
    { title: 'Endpoints now', number: true, cell: (s) => s.ports && `${s.healthy} of ${s.endpoints} healthy` },
    ...trafficColumns((s) => s.protocol),
    { title: 'Period', optional: true, cell: (s) => s.row?.quiet && `last ${s.row.quiet}` },
  ];

  function draw(root) {
    const all = traffic.data ? items() : [];
    const nothing = services().size === 0
      ? empty('The mesh has no services yet', 'Add one with ', h('code', 'gossamer register'), '.')
      : empty('No service matches the filters', 'Clear the search, or select another namespace.');
    patch(root,
      h('div.toolbar', h('h1', 'Services'),
        h('span.note', `${count(all.length, 'service')}, with their requests ${periodText()}`),
        searchBox('Find a service'), namespaceChoice()),
      h('section.panel', !traffic.data ? loading()
        : table(columns, all.slice(0, ROWS_MAX), (s) => ({ 'data-key': s.id, class: s.health.level })) ?? nothing,
      limitNote(ROWS_MAX, all.length, 'service')));
  }

  return { draw, command: () => command('stat', route.params.ns && ['-n', route.params.ns], periodOptions()) };
}
