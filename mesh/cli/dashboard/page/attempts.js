// Reads the records of `why` and `tap`: one request, and each of its attempts.

import { h } from './dom.js';
import { bytes, count, duration } from './format.js';
import { status, table } from './widgets.js';

export const timeOf = (request) => Date.parse(request.time) / 1000;

const hasFlag = (item) => Boolean(item.flag) && item.flag !== '-';

// For a request or an attempt.
export function levelOf(item) {
  if (item.status >= 400 && item.status < 500) return 'degraded';
  return item.status >= 500 || hasFlag(item) || item.reason || item.why ? 'failing' : 'ok';
}

export function outcome(item) {
  return [item.status, hasFlag(item) && item.flag].filter(Boolean).join(' ') || (item.open ? 'open' : 'no response');
}

// Each attempt gets `why`, its reason as text. A request for which no instance was chosen has no `tries`.
export function attemptsOf(request) {
  const { endpoint, node, version, flag } = request;
  const all = request.tries?.length > 0 ? request.tries
    : [{ endpoint, node, version, flag, status: request.status, reason: request.why, start_ms: 0, duration_ms: request.ms }];
  return all.map((attempt, i) => {
    const own = attempt.reason ?? (attempt.status >= 400 ? 'the service sent this status' : undefined);
    const isFinal = i === all.length - 1 && levelOf(request) !== 'ok';
    return { ...attempt, open: request.open && i === all.length - 1, number: i + 1, why: own ?? (isFinal ? request.why : undefined) };
  });
}

export function target(request) {
  return request.method === 'CONNECT' ? `tcp://${request.host}` : `${request.host ?? ''}${request.path ?? ''}`;
}

function timing(attempt, totalMs) {
  const part = (ms) => `${Math.min((100 * ms) / (totalMs || 1), 100)}%`;
  return h('div.waterfall', h('i',
    { class: levelOf(attempt), style: `margin-left: ${part(attempt.start_ms)}; width: ${part(attempt.duration_ms)}` }));
}

const hop = (r) => `${r.id} ${r.service}`;

// Both nodes of a call may have kept it. The caller's record has all attempts.
export function callsOf(requests) {
  const sent = new Set(requests.filter((r) => r.direction === 'outbound').map(hop));
  return requests.filter((r) => r.direction !== 'inbound' || !sent.has(hop(r)));
}

// The open requests, oldest first, but those that only listen last. The caller's node sees only that no response has come,
// so if the instance's node has not sent a request on yet, that node's wait is the more exact one.
export function openCalls(requests) {
  const held = new Map(requests.filter((r) => r.direction === 'inbound' && r.step !== 'SEND').map((r) => [hop(r), r]));
  const calls = callsOf(requests.filter((r) => r.time)).map((r) => {
    const { waits_for: waitsFor, waited_ms: waitedMs } = (r.step === 'SEND' && held.get(hop(r))) || r;
    return { ...r, waits_for: waitsFor, waited_ms: waitedMs };
  });
  return [...calls.filter((r) => !r.only_listens), ...calls.filter((r) => r.only_listens)];
}

// The members of `spent_ms`, as in include/gossamer/phases.def.
const PARTS = [
  ['delay', 'in a delay that a rule has injected'], ['budget', 'waiting for room in a budget'],
  ['lists', 'waiting for the lists of models'], ['paused', 'waiting between attempts'],
  ['bids', 'waiting for the bids of instances'], ['keys', "waiting for the keys of the token's issuer"],
  ['queued', 'waiting for a slot of the instance'], ['network_policy', 'testing whether NetworkPolicy allows the connection'],
  ['connect', 'waiting for a connection'], ['upload', 'sending the request body'],
  ['retried', 'in attempts that were retried'], ['service', 'waiting for the answer'],
  ['body', 'passing on the response body'],
];

function partsTable(request) {
  const parts = PARTS.map(([key, text]) => ({ text, ms: request.spent_ms?.[key] })).filter((p) => p.ms >= 0.05);
  return parts.length > 0 && table([
    { title: 'Where the time went', cell: (p) => p.text },
    { title: 'Duration', number: true, cell: (p) => duration(p.ms) },
    { title: 'Share', cell: (p) => timing({ start_ms: 0, duration_ms: p.ms }, request.latency_ms) },
  ], parts);
}

function traceTable(request, kept) {
  const all = callsOf(kept.filter((r) => r.trace && r.trace === request.trace));
  const calls = all.map((r) => ({ ...r, start_ms: 1000 * (timeOf(r) - timeOf(all[0])), duration_ms: r.latency_ms ?? r.ms }));
  const totalMs = calls.reduce((most, c) => Math.max(most, c.start_ms + c.duration_ms), 0);
  return calls.length > 1 && table([
    { title: 'Kept calls of this trace', cell: (c) => `${c.method} ${target(c)}` },
    { title: 'Caller', cell: (c) => c.caller ?? '' },
    { title: 'Result', cell: (c) => status(levelOf(c), outcome(c)) },
    { title: 'Start', number: true, cell: (c) => `+${duration(c.start_ms)}` },
    { title: 'Duration', number: true, cell: (c) => duration(c.duration_ms) },
    { title: 'Timing', cell: (c) => timing(c, totalMs) },
  ], calls);
}

// kept: records that may belong to the same trace, by time.
export function requestDetails(request, kept = []) {
  const facts = [
    ['Request id', request.id],
    ['Trace', request.trace],
    ['Recorded by', `${request.at} (${request.direction})`],
    ['First byte', request.first_byte_ms !== undefined && duration(request.first_byte_ms)],
    ['Size', `${bytes(request.received_bytes ?? 0)} from the caller, ${bytes(request.sent_bytes ?? 0)} to it`],
    ['Model', request.model
      && `${request.model}: ${count(request.input_tokens, 'token')} in, ${count(request.output_tokens, 'token')} out`],
    ['MCP tool', request.tool],
    ['Waited for a slot', request.queued_ms !== undefined && duration(request.queued_ms)],
    ['Prompt seen before', request.cached_percent !== undefined && `${request.cached_percent}%`],
    ['Not retried', request.not_retried],
  ];
  return h('div.details',
    table([
      { title: 'Attempt', class: 'tight', cell: (a) => `#${a.number}` },
      { title: 'Instance', cell: (a) => a.endpoint || 'none was chosen' },
      { title: 'Node', optional: true, cell: (a) => a.node || null },
      { title: 'Version', optional: true, cell: (a) => a.version || null },
      { title: 'Result', cell: (a) => status(levelOf(a), [outcome(a), a.why].filter(Boolean).join(': ')) },
      { title: 'Start', number: true, cell: (a) => `+${duration(a.start_ms)}` },
      { title: 'Duration', number: true, cell: (a) => duration(a.duration_ms) },
      { title: 'Timing', cell: (a) => timing(a, request.ms) },
    ], attemptsOf(request)),
    partsTable(request),
    traceTable(request, kept),
    h('dl', facts.filter(([, value]) => value).map(([name, value]) => h('div', h('dt', name), h('dd', value)))),
    request.headers?.length > 0 && h('pre', request.headers.join('\n')));
}
