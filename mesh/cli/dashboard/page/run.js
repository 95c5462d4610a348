// One run, as a tree of its calls to models, tools and agents.

import { cachedShare, costText, inputOf, outputOf, shareMeter, sizeIn } from './amounts.js';
import { Feed, api } from './api.js';
import { levelOf } from './attempts.js';
import { h, patch } from './dom.js';
import { bytes, command, count, dateTime, duration, short } from './format.js';
import { here, link, route } from './route.js';
import { ID_DIGITS, JOURNAL_POLL_MS, isRunId, journalRemarks } from './runs.js';
import { empty, figure, loading, panel, refreshButton, status, table } from './widgets.js';

// A tool's result goes into each later prompt. From this size on, that is thousands of tokens.
const LARGE_BYTES = 10000;
const FINDINGS_MAX = 3;

const isFolded = () => route.params.fold !== 'false';
const shortName = (name = '') => name.replace(/^default\//, '');
const isLarge = (line) => line.kind === 'tool' && line.response_bytes / line.count >= LARGE_BYTES;

// Calls of one tool are on several lines if their nodes or parents differ, so they are added up here.
function largeResults(lines) {
  const tools = new Map();
  for (const { service, name, count: calls, response_bytes: size } of lines.filter(isLarge)) {
    const key = JSON.stringify([service, name]);
    const sum = tools.get(key) ?? { service, name, calls: 0, size: 0 };
    tools.set(key, { ...sum, calls: sum.calls + calls, size: sum.size + size });
  }
  const largest = [...tools.values()].sort((a, b) => b.size - a.size).slice(0, FINDINGS_MAX);
  return largest.map(({ service, name, calls, size }) => h('p.finding.degraded', status('degraded', [
    'The tool ', h('strong', h('bdi', name ?? 'without a name')), service && ` of ${shortName(service)}`, ' returned ',
    calls > 1 ? [h('strong.number', `${bytes(size / calls)} × ${calls}`), `, ${bytes(size)} in all.`] : [h('strong', bytes(size)), '.'],
  ])));
}

// Gives each line `branch`: its own amounts plus those of all lines below it. Lines are in preorder.
function withBranches(lines, total) {
  const path = [];
  return lines.map((line) => {
    path.length = line.depth;
    path.push({ ...line, branch: Object.fromEntries(Object.keys(total).map((key) => [key, 0])) });
    for (const above of path) for (const key of Object.keys(total)) above.branch[key] += line[key];
    return path.at(-1);
  });
}

// Below its parent, a call needs no caller, because the parent has called that service.
function callCell(line) {
  const from = line.depth === 0 && line.caller && `${shortName(line.caller)} → `;
  const via = [line.kind, line.provider && `at ${line.provider}`, !isFolded() && line.id].filter(Boolean).join(' ');
  return h('div.call', { class: line.depth > 0 && 'child', style: `--depth: ${line.depth}` },
    h('span.muted', from), shortName(line.service), ' ', h('strong', h('bdi', line.name)), h('small', via));
}

function returnedCell(line) {
  if (line.kind === 'model') return null;
  const each = `${bytes(line.response_bytes / line.count)}${line.count > 1 ? ' each' : ''}`;
  return [isLarge(line) ? status('degraded', each) : each, line.count > 1 && h('small', `${bytes(line.response_bytes)} in all`)];
}

function failureCell(line) {
  return levelOf(line) === 'ok' ? null : status(levelOf(line), [line.status, line.reason].filter(Boolean).join(' '));
}

function callTable({ calls, total, currency }) {
  const tokens = (amountOf) => (line) => (amountOf(line) > 0 ? short(amountOf(line)) : null);
  const times = (line) => (line.count > 1 ? h('strong', `× ${line.count.toLocaleString('en-US')}`) : '');
  return table([
    { title: 'Call', class: 'name', cell: callCell },
    { title: 'Times', number: true, optional: true, cell: times },
    { title: 'Returned', number: true, optional: true, cell: returnedCell },
    { title: 'Cost', number: true, cell: (line) => (line.calls > 0 ? costText(line, currency) : null) },
    sizeIn(total)(total) > 0 && {
      title: 'Share, with calls below', number: true,
      cell: (line) => (sizeIn(total)(line.branch) > 0 ? shareMeter(line.branch, total) : null),
    },
    { title: 'Failed', optional: true, cell: failureCell },
    { title: 'Input', number: true, cell: tokens(inputOf) },
    { title: 'Cached', number: true, optional: true, cell: (line) => (line.cached_tokens > 0 ? cachedShare(line) : null) },
    { title: 'Output', number: true, cell: tokens(outputOf) },
    { title: 'Node', class: 'tight', cell: (line) => line.node || null },
    { title: 'Start', number: true, cell: (line) => `+${duration(line.start_ms)}` },
    { title: 'Duration', number: true, cell: (line) => [duration(line.duration_ms / line.count), line.count > 1 && ' each'] },
  ], withBranches(calls, total), (line) => ({ class: isLarge(line) && 'large', 'data-depth': line.depth }));
}

function figureRow({ calls, total, currency, duration_ms: durationMs }) {
  const made = (kind) => calls.reduce((sum, line) => sum + (line.kind === kind ? line.count : 0), 0);
  return h('dl.figures',
    figure('Cost', costText(total, currency)),
    figure('Duration', duration(durationMs)),
    [['model', 'Models'], ['tool', 'Tools'], ['agent', 'Agents']]
      .map(([kind, title]) => made(kind) > 0 && figure(title, count(made(kind), 'call'))),
    figure('Input', `${short(inputOf(total))} tokens`),
    figure('Output', `${short(outputOf(total))} tokens`),
    total.unpriced_tokens > 0 && figure('Without a price', status('degraded', `${short(total.unpriced_tokens)} tokens`)));
}

function runPanels(data) {
  if (data.calls.length === 0) {
    return h('section.panel', empty('No node has a call of this run', 'A call appears when it has ended.'), journalRemarks(data));
  }
  return [
    largeResults(data.calls),
    h('section.panel', { 'data-key': 'figures' }, figureRow(data), journalRemarks(data)),
    panel('Calls', { class: 'tree', note: 'Input and output are tokens' }, callTable(data)),
  ];
}

function origin({ started_ms: startedMs, user }) {
  return startedMs && [`Started at ${dateTime(startedMs / 1000)}`,
    user && [' for the user ', h('a', { href: link(['cost'], { user }) }, h('bdi', user))]];
}

export function runView(given = '') {
  const id = given.toLowerCase();
  const feed = new Feed(JOURNAL_POLL_MS, () => isRunId(id) && api('run', { id, fold: !isFolded() && 'false' }));
  let drawn = [];

  function draw(root) {
    const from = [feed.data, location.hash];
    if (from.every((value, i) => value === drawn[i])) return; // the tree may have thousands of lines
    drawn = from;
    if (!isRunId(id)) {
      patch(root, empty('This is not the id of a run', 'An id has 32 hexadecimal digits. ',
        h('a', { href: link(['cost']) }, 'Show the most expensive runs')));
      return;
    }
    const tab = (title, fold, isCurrent) => h('a', { href: here({ fold }), 'aria-current': isCurrent && 'page' }, title);
    patch(root,
      h('div.toolbar', h('h1', { title: id }, `Run ${id.slice(0, ID_DIGITS)}`), h('span.note', feed.data && origin(feed.data)),
        h('nav.group', tab('Folded', null, isFolded()), tab('Each call', 'false', !isFolded())), refreshButton()),
      feed.data ? runPanels(feed.data) : loading());
  }

  return { draw, command: () => isRunId(id) && command('why', id, !isFolded() && ['-o', 'wide']), hasOwnPeriod: true };
}
