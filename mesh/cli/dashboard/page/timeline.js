// The time slider under every view. Its bars are the requests of each step, and failures are marked.

import { Feed, api, now, setNow } from './api.js';
import { h, patch } from './dom.js';
import { ago, clock, count, minute } from './format.js';
import { NO_PERIOD, period, periodOptions, route, setParams } from './route.js';
import { failures, sumBy, unserved } from './traffic.js';
import { choice, icon } from './widgets.js';

// All in seconds. A range has 60 or 72 steps, and a label at each multiple of `label`.
const RANGES = new Map([
  ['10m', { title: '10 minutes', age: '10m', length: 600, step: 10, label: 120 }],
  ['', { title: '1 hour', age: '1h', length: 3600, step: 60, label: 600 }],
  ['24h', { title: '24 hours', age: '24h', length: 86400, step: 1200, label: 10800 }],
]);

export const range = () => RANGES.get(route.params.range ?? '') ?? RANGES.get('');

export const rangeText = () => `the last ${range().title.replace(/^1 /, '')}`;

// The options of a command for the selected period, or else for the whole timeline.
export const rangeOptions = () => (period() ? periodOptions() : ['--since', range().age]);

// The start of the first step. It is within the range, where the nodes still have short steps.
export function rangeStart() {
  const { length, step } = range();
  return (Math.floor((now() - length) / step) + 2) * step;
}

function scope() {
  const [view, namespace, service] = route.path;
  return view === 'service' ? { namespace, service } : { namespace: route.params.ns, service: route.params.service };
}

const feed = new Feed(5000,
  () => api('history', { since: rangeStart(), step: `${range().step}s`, total: true, ...scope() }),
  (data) => setNow(data.until));

function steps() {
  const { step } = range();
  const rows = sumBy(feed.data?.history ?? [], (row) => row.time - (row.time % step));
  const all = [];
  for (let time = rangeStart(); time <= now(); time += step) {
    all.push({ since: time, until: time + step, row: rows.get(time) });
  }
  return all;
}

// The time of the first requests in the range, or undefined.
export function firstTraffic() {
  return steps().find((s) => s.row)?.since;
}

function describe({ since, until, row }) {
  const what = !row ? ['no recorded requests'] : [
    count(row.requests, 'request'),
    ...unserved(row).map(([name, n]) => `${n.toLocaleString('en-US')} ${name}`),
    row.retries > 0 && count(row.retries, 'retry', 'retries')];
  return `${clock(since)} to ${clock(until)}: ${what.filter(Boolean).join(', ')}`;
}

// A bar is marked even for a single failure, because a short outage is a small share of a large mesh.
// Steps with at least a quarter of the highest number of failures get the stronger mark.
function bar(step, peak, chosen) {
  const failed = failures(step.row);
  const level = failed > 0 && failed >= peak.failed / 4 ? 'failing'
    : (failed > 0 || step.row?.first_failed > 0) && 'degraded';
  const height = step.row ? Math.max(8, (100 * step.row.requests) / peak.requests) : 0;
  return h('div.step', { class: [level, chosen && 'chosen'].filter(Boolean).join(' '), 'data-since': step.since },
    level && icon(level), h('div.bar', h('i', { style: `height: ${height}%` })));
}

function labels(all) {
  const zone = new Date().getTimezoneOffset() * 60;
  return all.map(({ since }, i) => (since - zone) % range().label === 0 && i > 0 && i < all.length - 1
    && h('span', { style: `left: ${(100 * i) / all.length}%` }, minute(since)));
}

function slider(all) {
  const p = period();
  const isChosen = (s) => p !== null && s.since < p.until && s.until > p.since;
  const at = p ? Math.max(all.findIndex(isChosen), 0) : all.length; // behind the last step is "live"
  const highest = (valueOf) => Math.max(1, ...all.map((s) => (s.row ? valueOf(s.row) : 0)));
  const peak = { requests: highest((row) => row.requests), failed: highest(failures) };
  const select = (i) => {
    const step = all[Math.max(i, 0)];
    if (step?.since !== period()?.since) setParams({ since: step?.since, until: step?.until });
  };
  const onPointer = (event) => {
    const track = event.currentTarget;
    const box = track.getBoundingClientRect();
    const i = Math.floor((all.length * (event.clientX - box.left)) / box.width);
    if (event.type === 'pointerdown' && event.button === 0) track.setPointerCapture(event.pointerId);
    if (track.hasPointerCapture(event.pointerId)) select(i);
  };
  const onKey = (event) => {
    const failed = (s) => failures(s.row) > 0;
    const to = {
      ArrowLeft: at - 1, ArrowDown: at - 1, ArrowRight: at + 1, ArrowUp: at + 1, Home: 0, End: all.length,
      PageUp: all.findLastIndex((s, i) => i < at && failed(s)),
      PageDown: all.findIndex((s, i) => i > at && failed(s)),
    }[event.key];
    if (to === undefined) return;
    event.preventDefault();
    if (to >= 0) select(to);
  };
  return h('div.track', {
    role: 'slider', tabindex: 0, 'aria-label': 'Period', 'aria-valuemin': 0, 'aria-valuemax': all.length,
    'aria-valuenow': at, 'aria-valuetext': p ? describe(all[at]) : 'Live',
    onpointerdown: onPointer, onpointermove: onPointer, onkeydown: onKey,
  }, h('div.steps', all.map((s) => h('div', { title: describe(s) }, bar(s, peak, isChosen(s))))),
  h('div.labels', labels(all)));
}

// The nodes keep steps of 10 s for an hour, and of 5 minutes before that. They report whole steps.
function widened({ since, until }) {
  const step = (time) => (time - (time % 300) + 300 < now() - 3600 ? 300 : 10);
  return { since: since - (since % step(since)), until: Math.ceil(until / step(until)) * step(until) };
}

// liveText: the time that the view covers while no period is selected.
export function drawTimeline(root, liveText = 'The last minute') {
  const p = period() && widened(period());
  patch(root,
    h('div.when', p
      ? [h('strong', `${clock(p.since)} – ${clock(p.until)}`),
        h('span', `Began ${ago(p.since, now())}`)]
      : [h('strong', liveText), h('span', 'Select a bar to look back')]),
    slider(steps()),
    h('button.live', { 'aria-pressed': String(!p), onclick: () => setParams(NO_PERIOD) }, 'Live'),
    choice('range', 'Length of the timeline', [...RANGES].map(([value, r]) => [value, r.title])));
}
