// Adds up rows of the history, and decides what counts as failing.

import { api, catalog } from './api.js';
import { percent } from './format.js';
import { period } from './route.js';

const FAILING_SHARE = 0.05;
const DEGRADED_SHARE = 0.001;

const COUNTS = ['requests', 'failed', 'cancelled', 'refused', 'challenged', 'client_errors',
  'tool_errors', 'retries', 'first_attempts',
  'first_failed', 'rps', 'input_tokens', 'output_tokens', 'received_bytes', 'sent_bytes',
  'open_connections', 'active', 'overdue', 'overloaded', 'usage_unknown', 'usage_partial',
  'estimated_input_tokens', 'estimated_output_tokens'];
const QUANTILES = ['p50_ms', 'p95_ms', 'p99_ms', 'first_token_p95_ms'];
const TALLIES = ['codes', 'reasons', 'tokens_by_model'];

// The URL of the figures for the selected period.
export const figures = (params) => api('history', { ...period(), ...params });

// An agent may call a service once an hour, and that must not look as if nobody called it. So the live page
// also asks for longer periods, although less often.
const OLDER = [['1h', 'hour'], ['24h', 'day']];
export const OLDER_EVERY_MS = 30000;
export const olderFigures = (params) => !period() && OLDER.map(([since]) => figures({ ...params, since }));

// The node orders the services that have a problem by cause, as for `why` and `check`. The page keeps that order.
export const problemsUrl = () => api('problems', { ...period() });
export const olderProblemsUrls = () => !period() && OLDER.map(([since]) => api('problems', { since }));

// Returns { find(id), compare(a, b) } for the responses to these. Older ones only order the quiet services.
export function problemIndex(latest, older) {
  const ids = [latest, ...period() ? [] : older ?? []].flatMap((response) => response?.problems.map(idOf) ?? []);
  const ranks = new Map([...new Set(ids)].map((id, rank) => [id, rank]));
  const rank = (item) => ranks.get(idOf(item)) ?? ranks.size;
  const byId = new Map(latest?.problems.map((problem) => [idOf(problem), problem]));
  return { find: (id) => byId.get(id), compare: (a, b) => rank(a) - rank(b) };
}

// Adds the rows from olderFigures() whose key has none in a shorter period. Their `quiet` is 'hour' or 'day'.
export function withQuiet(rows, older, keyOf) {
  const all = [...rows];
  (period() ? [] : older ?? []).forEach(({ history }, i) => {
    const shown = new Set(all.map(keyOf));
    all.push(...history.filter((row) => !shown.has(keyOf(row))).map((row) => ({ ...row, quiet: OLDER[i][1] })));
  });
  return all;
}

export const sinceOf = (row) => OLDER.find(([, name]) => name === row?.quiet)?.[0];

export const idOf = (s) => `${s.namespace}/${s.service}`;

// The host of a provider, without the scheme and a standard port.
export const providerName = (row) => row.provider?.replace(/^\w+:\/\//, '').replace(/:(80|443)$/, '');

export function groupBy(items, keyOf) {
  const groups = new Map();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(item);
  }
  return groups;
}

const collator = new Intl.Collator('en', { numeric: true });
export const byText = (textOf) => (a, b) => collator.compare(textOf(a), textOf(b));

// One row for several, or null for none. Quantiles cannot be added, so the highest is used.
// Rows of different periods cannot be added either, so only those of the shortest one count.
export function sum(all = []) {
  const periods = [undefined, 'hour', 'day'].map((quiet) => all.filter((row) => row.quiet === quiet));
  const rows = periods.find((some) => some.length > 0) ?? [];
  if (rows.length <= 1) return rows[0] ?? null;
  const total = { ...rows[0], secured: rows.every((r) => r.secured) };
  for (const name of COUNTS) total[name] = rows.reduce((n, r) => n + (r[name] ?? 0), 0);
  for (const name of QUANTILES) {
    total[name] = rows.reduce((n, r) => (n === undefined || r[name] > n ? r[name] : n), undefined);
  }
  for (const name of TALLIES) {
    total[name] = Object.create(null);
    for (const [key, n] of rows.flatMap((r) => Object.entries(r[name] ?? {}))) {
      total[name][key] = (total[name][key] ?? 0) + n;
    }
  }
  return total;
}

export function sumBy(rows, keyOf) {
  return new Map([...groupBy(rows, keyOf)].map(([key, group]) => [key, sum(group)]));
}

// As in `gossamer stat`, a request that the mesh has refused or its caller has cancelled is not a success.
// The challenge with which a login begins is left out, because the client then repeats its request.
const UNSERVED = ['failed', 'refused', 'cancelled'];
const judged = (row) => (row ? row.requests - row.challenged : 0);
export const failures = (row) => UNSERVED.reduce((n, name) => n + (row?.[name] ?? 0), 0);
export const failedShare = (row) => (judged(row) > 0 ? failures(row) / judged(row) : 0);
export const success = (row) => percent(row.requests > 0 && judged(row) === 0 ? 0 : 1 - failedShare(row));

// The ways in which requests were not served, the most frequent first: [['refused', 12], ['failed', 1]].
export const unserved = (row) => UNSERVED.map((name) => [name, row?.[name] ?? 0]).filter(([, n]) => n > 0)
  .sort((a, b) => b[1] - a[1]);
export const unservedText = (row) => unserved(row).map(([name, n]) => `${percent(n / judged(row))} ${name}`);

// A provider's 429 is a 4xx in `gossamer stat`, but it makes the mesh fail over.
export const limitedShare = (row) => (row?.direction === 'target' ? (row.codes[429] ?? 0) / (row.requests || 1) : 0);

export const SEVERITY = { failing: 3, degraded: 2, ok: 1, idle: 0 };
export const isTrouble = (health) => SEVERITY[health.level] > SEVERITY.ok;

// Sorts the worst first.
export function byHealth(a, b) {
  return SEVERITY[b.level] - SEVERITY[a.level] || (b.share ?? 0) - (a.share ?? 0);
}

// Returns { level, text, share }.
export function healthOf(row) {
  // An overload explains the calls that fail or are cancelled, so it is shown in their place.
  if (row?.overloaded) return { level: 'failing', text: 'overloaded', share: 1 };
  const ended = healthOfEnded(row);
  if (!row?.overdue) return ended;
  const share = row.overdue / (row.overdue + row.requests);
  const open = { level: share >= FAILING_SHARE ? 'failing' : 'degraded', text: `${row.overdue} overdue`, share };
  return [ended, open].sort(byHealth)[0];
}

function healthOfEnded(row) {
  if (!row?.requests) return { level: row?.open_connections || row?.active ? 'ok' : 'idle' };
  if (judged(row) === 0) return { level: 'idle', text: 'needs login' };
  const [failed, limited] = [failedShare(row), limitedShare(row)];
  const share = failed + limited;
  const retried = row.first_attempts ? (row.first_failed - row.failed) / row.first_attempts : 0;
  if (share >= DEGRADED_SHARE) {
    const text = limited > failed ? `${percent(limited)} got 429` : unservedText(row)[0];
    return { level: share >= FAILING_SHARE && row.quiet !== 'day' ? 'failing' : 'degraded', text, share };
  }
  if (retried >= FAILING_SHARE) return { level: 'degraded', text: `${percent(retried)} retried` };
  return { level: 'ok' };
}

// The problem that the node reports for a service, unless its requests or one of its versions look worse.
export function serviceHealth(problem, total, versions = new Map()) {
  const overall = healthOf(total);
  const found = [overall];
  for (const [name, row] of versions.size > 1 ? versions : []) {
    const health = healthOf(row);
    const standsOut = health.level !== overall.level || health.share > 1.25 * overall.share;
    if (name && isTrouble(health) && standsOut) found.push({ ...health, text: `${name}: ${health.text}` });
  }
  const [worst] = found.sort(byHealth);
  if (!problem) return { ...worst, quiet: total?.quiet };
  if (total?.quiet || SEVERITY[worst.level] <= SEVERITY[problem.level]) return { ...problem, share: worst.share };
  return { ...worst, text: `${problem.text}; ${worst.text}` };
}

let indexed = { from: null, services: new Map() };

// The services of the mesh by id. One with several ports has the endpoints of its worst port.
export function services() {
  if (indexed.from === catalog.data) return indexed.services;
  const down = (s) => s.endpoints - s.healthy;
  const merge = (ports) => ({
    ...ports.reduce((worst, s) => (down(s) > down(worst) ? s : worst)),
    protocol: ports.find((s) => s.protocol !== 'tcp')?.protocol ?? 'tcp',
    ports,
  });
  const groups = [...groupBy(catalog.data.services, idOf)];
  indexed = { from: catalog.data, services: new Map(groups.map(([id, ports]) => [id, merge(ports)])) };
  return indexed.services;
}

export function namespaces() {
  return [...new Set([...services().values()].map((s) => s.namespace))].sort(byText(String));
}

// A caller is "NS/WORKLOAD" or "node/NAME". The workload reviews-v2 belongs to the service reviews.
export function callerService(caller) {
  return services().get(caller) ?? services().get(caller.replace(/-v\d+$/, ''));
}
