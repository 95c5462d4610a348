// One service: what failed, endpoints, the rollout, charts by version, the split, callers and policy.

import { Feed, api, now, settings } from './api.js';
import { attemptsOf, callsOf, levelOf, outcome, timeOf } from './attempts.js';
import { chartLegend, destroyCharts, drawChart, hasCharts } from './charts.js';
import { budgetPanel, spendingOf } from './cost.js';
import { h, patch } from './dom.js';
import { eventTable, mergeEvents } from './events.js';
import { bytes, clock, command, count, duration, latency, list, percent, rate, short } from './format.js';
import { keyOf, policyList, policyOf } from './policy.js';
import { rolloutPanel } from './rollout.js';
import { NO_PERIOD, here, link, period, periodOptions, route, serviceLink } from './route.js';
import { SplitEditor } from './split.js';
import { firstTraffic, range, rangeStart, rangeText } from './timeline.js';
import { OLDER_EVERY_MS, byHealth, byText, callerService, failedShare, failures, figures, groupBy, healthOf, idOf,
  isTrouble, limitedShare, olderFigures, problemIndex, problemsUrl, providerName, serviceHealth, services, sinceOf,
  success, sum, sumBy, withQuiet } from './traffic.js';
import { empty, figure, healthStatus, icon, leftOut, limitNote, loading, panel, periodText, status, table, trafficColumns }
  from './widgets.js';

const ROWS_MAX = 50;
const ENDPOINTS_SHOWN = 10; // the least healthy ones, so that the charts below them stay in sight
const CAUSES_MAX = 4;
const ENDPOINT_LEVELS = { healthy: 'ok', draining: 'idle', pending: 'idle' };

// Charts begin with the first requests, so that a young mesh does not get an hour of empty space.
function chartWindow() {
  const since = Math.max(rangeStart(), Math.min(firstTraffic() ?? 0, Math.floor(now() / 60) * 60 - 120));
  const length = now() - since;
  const step = length <= 1200 ? 10 : length <= 3600 ? 30 : range().step / 2;
  return { since: Math.ceil(since / step) * step, step };
}

function figureRow(total, service) {
  const timed = total?.requests > 0 && total;
  const noun = service.protocol === 'tcp' ? 'connection' : 'request';
  return h('dl.figures',
    figure('Rate', total && rate(total.rps, service.protocol)),
    figure('Success', timed && success(total)),
    figure(total?.quiet ? `Last ${total.quiet}` : 'Total', total && count(total.requests, noun)),
    figure('Failed', total && count(total.failed, noun)),
    [['Refused', total?.refused], ['Asked to log in', total?.challenged], ['Cancelled', total?.cancelled]]
      .map(([name, n]) => n > 0 && figure(name, count(n, noun))),
    ['p50', 'p95', 'p99'].map((p) => figure(`${p} latency`, timed && latency(total[`${p}_ms`]))),
    figure('Transferred', total && bytes(total.received_bytes + total.sent_bytes)));
}

// Groups the failed attempts that the nodes recorded by instance and reason.
function causesOf(requests) {
  const failed = callsOf(requests)
    .flatMap((r) => attemptsOf(r).map((a) => ({ ...a, time: timeOf(r) })))
    .filter((a) => levelOf(a) === 'failing' || a.status === 429 || a.flag === 'UAEX');
  return [...groupBy(failed, (a) => `${a.endpoint} ${outcome(a)} ${a.why}`).values()]
    .map((all) => ({ ...all.at(-1), count: all.length }))
    .sort((a, b) => b.count - a.count);
}

function causePanel(service, requests, total) {
  const causes = causesOf(requests);
  const tally = (title, entries) => entries.length > 0
    && `${title} ${entries.map(([name, n]) => `${name.replaceAll('_', ' ')} (${count(n, 'request')})`).join(', ')}`;
  const counted = [
    tally('Callers got', Object.entries(total?.codes ?? {}).filter(([code]) => code >= 500)),
    tally('Reasons:', Object.entries(total?.reasons ?? {})),
  ].filter(Boolean).join('. ');
  const requestsLink = (cause) => link(['requests'],
    { ns: service.namespace, service: service.service, q: cause.endpoint });
  // `requests` reach a few seconds further back than `total`, so they may have a failure that it lacks.
  const allSucceeded = total && failures(total) === 0 && requests.every((r) => levelOf(r) !== 'failing');
  const note = allSucceeded ? 'No caller got a failure' : counted;
  if (causes.length === 0 && failures(total) === 0) return null;
  return panel('What failed', { class: failures(total) > 0 ? 'causes failing' : 'causes degraded', note },
    table([
      { title: 'Instance', cell: (c) => h('strong', c.endpoint || 'none was chosen') },
      { title: 'Node', optional: true, cell: (c) => c.node || null },
      { title: 'Version', optional: true, cell: (c) => c.version || null },
      { title: 'Reason', cell: (c) => status(levelOf(c), [outcome(c), c.why].filter(Boolean).join(': ')) },
      { title: 'Last', cell: (c) => clock(c.time) },
      { title: 'Recorded', number: true, cell: (c) => h('a', { href: requestsLink(c) }, count(c.count, 'attempt')) },
    ], causes.slice(0, CAUSES_MAX))
    ?? h('p.more', 'The nodes no longer have records of these requests. The versions below show where they failed.'),
    causes.length > CAUSES_MAX
      && h('p.more', h('a', { href: requestsLink({}) }, `${causes.length - CAUSES_MAX} more`)));
}

// The attempts at each provider. The time to the first token is only in the rows of the requests.
function attemptRows(rows) {
  const keyOfRow = (row) => `${row.time} ${row.provider}`;
  const requests = sumBy(rows.filter((row) => row.direction === 'outbound'), keyOfRow);
  return rows.filter((row) => row.direction === 'target')
    .map((row) => ({ ...row, first_token_p95_ms: requests.get(keyOfRow(row))?.first_token_p95_ms }));
}

function chartSpecs(service, rows) {
  const has = (name) => rows.some((row) => row[name] > 0);
  const ifUsed = (valueOf) => (row) => (row?.requests ? valueOf(row) ?? null : null);
  return [
    { title: 'Rate', value: (row) => row?.rps ?? null, format: (y) => rate(y, service.protocol) },
    { title: rows[0].direction === 'target' ? 'Failed or got 429' : 'Not served',
      value: ifUsed((row) => failedShare(row) + limitedShare(row)), format: percent, atLeast: 0.01 },
    { title: has('first_token_p95_ms') ? 'p95 total time' : 'p95 latency',
      value: ifUsed((row) => row.p95_ms || null), format: duration },
    has('first_token_p95_ms')
      && { title: 'p95 time to first token', value: ifUsed((row) => row.first_token_p95_ms), format: duration },
  ].filter(Boolean);
}

function markOf(event) {
  const kinds = { 'policy.arrived': 'policy', 'endpoint.ejected': 'ejection', 'rollout.rolled_back': 'rollback' };
  return kinds[event] ?? (event.startsWith('rollout.') && 'rollout');
}

function stateText(e) {
  const callers = (nodes) => `${nodes.length} of ${count(Math.max(e.callers, nodes.length), 'caller')}`;
  if (e.ejected_by.length > 0) return `ejected by ${callers(e.ejected_by)}`;
  if (e.unreachable_by.length > 0) return `unreachable for ${callers(e.unreachable_by)}`;
  return e.cooling_s && e.state === 'healthy' ? 'cooling down' : e.state;
}

// For a provider: the nodes that have a value, by that value, as in "3fa9c1 on n1, n3".
function byNodes(e, textOf) {
  return [...groupBy((e.nodes ?? []).filter(textOf), textOf)]
    .map(([text, nodes]) => `${text} on ${list(nodes.map((n) => n.node))}`).join('; ');
}

function endpointPanel(endpoints) {
  const troubles = (e) => byNodes(e, (n) => n.state !== 'healthy' && n.state);
  const level = (e) => (e.cooling_s || (e.state === 'healthy' && troubles(e)) ? 'degraded' : ENDPOINT_LEVELS[e.state] ?? 'failing');
  const most = route.params.endpoints === 'all' ? Infinity : ENDPOINTS_SHOWN;
  const rated = endpoints.map((e) => ({ ...e, level: level(e) }));
  const reason = (e) => [
    troubles(e),
    e.why,
    e.state === 'lost' && 'its node is dead',
    e.drained_by && `drained by its ${e.drained_by}`,
    e.ejected_until && (e.ejected_until > now() ? `too many failures; ejected until ${clock(e.ejected_until)}`
      : 'too many failures; re-admitted after the next success'),
    e.cooling_s && `it sent Retry-After; avoided for ${duration(e.cooling_s * 1000)}`,
  ].filter(Boolean).join('; ');
  return panel('Endpoints', { class: 'endpoints', note: 'As all nodes see them now' },
    table([
      { title: 'Name', optional: true, cell: (e) => e.name && h('strong', e.name) },
      { title: 'Address', cell: (e) => (e.name ? e.address : h('strong', e.address)) },
      { title: 'Node', optional: true, cell: (e) => [e.node, e.zone].filter(Boolean).join(', ') || null },
      { title: 'Site', optional: true, cell: (e) => e.site ?? null },
      { title: 'Version', optional: true, cell: (e) => e.subset || e.labels.version },
      { title: 'State', cell: (e) => status(e.level, stateText(e)) },
      { title: 'Key', optional: true, cell: (e) => byNodes(e, (n) => n.key) || null },
      { title: 'Reason', optional: true, cell: (e) => reason(e) || null },
      { title: 'In flight', number: true, cell: (e) => count(e.active, 'request') },
    ], rated.sort(byHealth).slice(0, most), (e) => ({ class: e.level }))
    ?? empty('No endpoints', 'No node offers an instance of this service.'),
    endpoints.length > most && h('p.more', h('a', { href: here({ endpoints: 'all' }) }, `Show all (${endpoints.length})`)));
}

// An instance has the member `waiting` if it declares models or slots.
const isServing = (e) => 'waiting' in e;

function loadPanel(endpoints) {
  const rows = endpoints.filter(isServing);
  const models = (e) => (e.models?.[0] === 'auto' ? 'not read yet' : e.models && (e.models.join(', ') || 'none'));
  return panel('Models and slots', { class: 'load', note: 'The requests of all callers, now' },
    table([
      { title: 'Address', cell: (e) => h('strong', e.address) },
      { title: 'Node', cell: (e) => e.node },
      { title: 'Models', optional: true, cell: (e) => models(e) ?? null },
      { title: 'In flight', number: true, cell: (e) => e.in_flight?.toString() ?? null },
      { title: 'Slots', number: true, optional: true, cell: (e) => e.slots?.toString() ?? null },
      { title: 'Waiting', number: true, cell: (e) => e.waiting?.toString() ?? null },
      { title: 'Prompts seen before', number: true, optional: true,
        cell: (e) => (e.cached_share === null ? null : `${Math.round(100 * e.cached_share)}%`) },
    ], rows.slice(0, ROWS_MAX), (e) => ({ class: e.waiting > 0 ? 'degraded' : 'ok' })),
    limitNote(ROWS_MAX, rows.length, 'instance'));
}

function tokenPanel(rows) {
  const models = [...sumBy(rows, (row) => row.model)]
    .filter(([, r]) => r.input_tokens + r.output_tokens + r.usage_unknown + r.usage_partial > 0);
  const amount = (exact, estimated) => `${estimated > 0 ? '~' : ''}${short(exact + estimated)}`;
  const tokens = (title, name) => (
    { title, number: true, cell: ([, row]) => `${amount(row[name], row[`estimated_${name}`])} tokens` });
  return models.length > 0 && panel('Tokens by model', {}, table([
    { title: 'Model', cell: ([name]) => h('strong', name || 'unknown') },
    tokens('Input', 'input_tokens'), tokens('Output', 'output_tokens'),
    { title: 'Not fully counted', number: true, cell: ([, row]) => `${short(row.usage_unknown + row.usage_partial)} responses` },
  ], models));
}

// rows: a map from the name to the row of the history. The first column shows the name.
function trafficPanel(title, rows, columns) {
  const items = [...rows].map(([name, row]) => ({ name, row })).sort(byText((i) => i.name));
  if (items.length > ROWS_MAX) items.sort((a, b) => byHealth(healthOf(a.row), healthOf(b.row)));
  return panel(title, {},
    table(columns, items.slice(0, ROWS_MAX), (i) => ({ 'data-key': i.name, class: healthOf(i.row).level }))
    ?? empty(`No requests ${periodText()}`, 'Only requests that pass through a node are counted.'),
    limitNote(ROWS_MAX, items.length, columns[0].title.toLowerCase()));
}

function callerPanel(service, rows) {
  const caller = ({ name }) => (callerService(name)
    ? h('a.strong', { href: serviceLink(callerService(name)) }, name) : h('strong', name));
  return trafficPanel('Callers', sumBy(rows, (row) => row.caller), [
    { title: 'Caller', cell: caller },
    ...trafficColumns(() => service.protocol),
    { title: 'Secured', cell: ({ row }) => (row.secured ? h('span.status', icon('lock'), 'yes') : 'no') },
  ]);
}

function toolPanel(service, rows) {
  const [, successColumn, latencyColumn] = trafficColumns(() => service.protocol);
  return trafficPanel('MCP tools', sumBy(rows, (row) => row.tool), [
    { title: 'Tool', cell: ({ name }) => h('strong', name) },
    { title: 'Total', number: true, cell: ({ row }) => count(row.requests, 'call') },
    // A call that got a 4xx has had no result.
    { ...successColumn, cell: ({ row }) => successColumn.cell({ row: { ...row, failed: row.failed + row.client_errors } }) },
    { title: 'Tool errors', number: true, cell: ({ row }) => count(row.tool_errors, 'call') },
    { ...latencyColumn, title: 'p95 time to result' },
  ]);
}

function routePanel(service, rows) {
  return trafficPanel('Routes', sumBy(rows, (row) => row.route), [
    { title: 'Rule or gRPC method', cell: ({ name }) => h('strong', { title: name }, name.replace(/[^ /]*\.(?=[^ ./]*\/)/, '')) },
    ...trafficColumns(() => service.protocol),
  ]);
}

// The shares use the sum of these rows, because the page's total may be of a later period.
function versionPanel(service, versions) {
  const requests = [...versions.values()].reduce((sum, row) => sum + (row?.requests ?? 0), 0);
  const share = ({ row }) => (row?.requests ? percent(row.requests / requests) : null);
  return trafficPanel('Versions', versions, [
    { title: 'Version', cell: ({ name }) => h('strong', name || 'none') },
    ...trafficColumns(() => service.protocol),
    { title: 'Share', number: true, cell: share },
  ]);
}

// It has no success rate, because that would count a 429 as a success.
function providerPanel(service, providers) {
  const [rateColumn, , latencyColumn] = trafficColumns(() => service.protocol);
  const share = (title, of) => ({
    title, number: true, cell: ({ row }) => (of(row) > 0 ? status(healthOf(row).level, percent(of(row))) : '0%'),
  });
  return trafficPanel('Providers', providers, [
    { title: 'Provider', cell: ({ name }) => h('strong', name) },
    rateColumn, share('Failed', failedShare), share('Got 429', limitedShare), latencyColumn,
  ]);
}

function heading({ namespace, service, ports }, health) {
  const filter = { ns: namespace, service };
  const cause = services().get(health.cause);
  return h('div.toolbar', h('h1', service),
    h('span.badge', { class: isTrouble(health) && health.level }, healthStatus(health)),
    cause && h('a.cause', { href: serviceLink(cause) }, `Likely cause: ${cause.service}`),
    h('span.note', [`namespace ${namespace}`, ...ports.map((p) => `port ${p.port}/${p.protocol}`)].join(' · ')),
    h('a.button', { href: link(['requests'], filter) }, 'Failed requests'),
    h('a.button', { href: link(['requests', 'slow'], filter) }, 'Slow requests'),
    !settings.data?.viewer
      && h('a.button', { href: link(['requests', 'live'], { ...filter, ...NO_PERIOD }) }, 'Live requests'));
}

export function serviceView(namespace = '', name = '') {
  const filter = { namespace, service: name };
  // If the service is quiet, the page shows its last hour or day instead of the last minute.
  const latest = new Feed(1000, () => figures(filter));
  const older = new Feed(OLDER_EVERY_MS, () => olderFigures(filter));
  const totalOf = () => latest.data && sum(withQuiet(latest.data.history, older.data, idOf));
  const longer = () => sinceOf(totalOf()) && { since: sinceOf(totalOf()) };
  const traffic = new Feed(1000, () => ['version', 'caller', 'provider', 'model', 'tool', 'route']
    .map((by) => figures({ ...filter, ...longer(), by, direction: by === 'provider' && 'target' })));
  const series = new Feed(5000, () => {
    const { since, step } = chartWindow();
    return [{ by: 'version' }, { by: 'provider', direction: 'all' }]
      .map((by) => api('history', { ...filter, since, step: `${step}s`, ...by }));
  });
  const failed = new Feed(2000, () => api('why', { ...filter, ...period() ?? longer() ?? { since: '70s' } }));
  const endpoints = new Feed(2000, () => api('endpoints', filter));
  const problems = new Feed(2000, problemsUrl);
  const budgets = new Feed(2000, () => api('limits', filter));
  const spendingPanel = spendingOf(`${namespace}/${name}`);
  const events = new Feed(5000, () => api('events', { mesh: true, since: rangeStart() }));
  const policy = new Feed(5000, () => api('objects', { manifests: true }));
  let rolloutState;
  const rollouts = new Feed(2000, () => api('rollouts', filter), ({ rollouts: [r] }) => {
    if (r?.state !== rolloutState) policy.refresh(); // a decision may change the route
    rolloutState = r?.state;
  });
  const split = new SplitEditor(policy, rollouts);
  let chartedFrom = [];

  // The events about this service's endpoints and policy. A deleted object is recognised by its name.
  function changes(objects) {
    const keys = new Set(objects.map(keyOf));
    const isPolicy = (e) => keys.has(`${e.kind}/${e.ns}/${e.name}`) || (e.ns === namespace && e.name === name);
    const isEndpoint = (e) => (e.ns === namespace && e.service === name) || keys.has(`RateLimit/${e.policy}`);
    const all = events.data?.events ?? [];
    return mergeEvents(all.filter((e) => (e.event === 'policy.arrived' ? isPolicy(e) : isEndpoint(e))));
  }

  // The lines of the charts: one for each provider, or else for each version.
  function lines() {
    const [versions, providers] = series.data;
    const attempts = attemptRows(providers.history);
    const source = attempts.length > 0 ? { ...providers, history: attempts } : versions;
    const groups = groupBy(source.history, (row) => providerName(row) || row.version || 'no version');
    return { source, groups: [...groups].sort(byText(([key]) => key)) };
  }

  function chartPanel(service) {
    if (!hasCharts) return panel('History', {}, leftOut('charts', 'Chart.js'));
    if (!series.data) return panel('History', {}, loading());
    const { source, groups } = lines();
    if (groups.length === 0) {
      return panel('History', {}, empty(`No requests in ${rangeText()}`, 'Select a longer timeline below.'));
    }
    const names = groups.map(([key]) => (key === 'no version' && groups.length === 1 ? 'all requests' : key));
    return panel('History', { note: chartLegend(names) },
      h('div.charts', chartSpecs(service, source.history).map(({ title }) => h('figure', { 'data-key': title },
        h('figcaption', title), h('div', h('canvas', { role: 'img', 'aria-label': `Chart: ${title}` }))))));
  }

  function drawCharts(root, service, happened) {
    const from = [series.data, events.data, policy.data, location.hash, document.documentElement.dataset.theme];
    const canvases = root.querySelectorAll('canvas');
    if (canvases.length === 0 || from.every((value, i) => value === chartedFrom[i])) return;
    chartedFrom = from;
    const { source: { history, since, until, step_s: step }, groups } = lines();
    const times = [];
    for (let time = since; time < until; time += step) times.push(time);
    const marks = happened.map((e) => ({ time: e.time, kind: markOf(e.event) })).filter((m) => m.kind).reverse();
    const byTime = groups.map(([key, rows]) => [key, sumBy(rows, (row) => row.time)]);
    destroyCharts();
    chartSpecs(service, history).forEach((spec, i) => drawChart(canvases[i], {
      ...spec, marks, since, until, step,
      series: byTime.map(([key, rows]) => ({
        name: key,
        points: times.map((time) => ({ x: Math.min(time + step / 2, until), y: spec.value(rows.get(time)) })),
      })),
    }));
  }

  function draw(root) {
    if (!traffic.data || !latest.data || !problems.data) return patch(root, loading());
    traffic.everyMs = longer() ? OLDER_EVERY_MS : 1000;
    const [versionRows, callers, providers, models, tools, routes] = traffic.data.map((response) => response.history);
    const known = services().get(`${namespace}/${name}`);
    const service = known ?? { ...filter, subsets: [], ports: [] };
    const total = totalOf();
    if (!known && !total && !firstTraffic()) {
      return patch(root, empty(`There is no service ${name} in the namespace ${namespace}`,
        'It may have been removed. ', h('a', { href: link(['services']) }, 'List the services')));
    }
    const versions = new Map([...service.subsets.map((s) => [s, null]), ...sumBy(versionRows, (row) => row.version)]);
    const byProvider = sumBy(providers, providerName);
    const problem = problemIndex(problems.data).find(idOf(service));
    const health = serviceHealth(problem, total, byProvider.size > 0 ? byProvider : versions);
    const instances = endpoints.data?.endpoints ?? [];
    const objects = policyOf(policy.data?.items ?? [], service, instances);
    const happened = changes(objects);
    patch(root,
      heading(service, health),
      failed.current && causePanel(service, failed.data.why, total),
      h('section.panel', { 'data-key': 'figures' }, figureRow(total, service)),
      known && endpoints.data && endpointPanel(instances),
      instances.some(isServing) && loadPanel(instances),
      rollouts.data?.rollouts.map(rolloutPanel),
      budgets.data?.limits.length > 0 && budgetPanel(budgets.data, { brief: true }),
      chartPanel(service),
      h('div.columns', { 'data-key': 'traffic' },
        byProvider.size > 0 && providerPanel(service, byProvider),
        [...versions.keys()].some(Boolean) && versionPanel(service, versions),
        policy.data && split.draw(service, objects, instances),
        routes.some((row) => row.route !== 'other') && routePanel(service, routes),
        tools.length > 0 && toolPanel(service, tools),
        callerPanel(service, callers),
        tokenPanel(models),
        spendingPanel()),
      h('div.columns', { 'data-key': 'policy' },
        panel('Policy in effect', {}, !policy.data ? loading() : objects.length > 0 ? policyList(objects)
          : empty('No policy names this service',
            'Requests are balanced over its healthy endpoints, with the default retries.')),
        panel('Changes', {}, eventTable(happened.slice(0, 10))
          ?? empty(`No changes in ${rangeText()}`, 'Policy changes, rollouts and ejections appear here.'))));
    return drawCharts(root, service, happened);
  }

  return {
    draw,
    command: () => command('stat', name, '-n', namespace, periodOptions()),
    close: () => destroyCharts({ all: true }),
  };
}
