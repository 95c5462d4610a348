// The members of the mesh, the findings of `check`, and events.

import { Feed, api, members, now } from './api.js';
import { h, patch } from './dom.js';
import { eventTable, mergeEvents } from './events.js';
import { ago, command, count, duration, list } from './format.js';
import { period } from './route.js';
import { rangeOptions, rangeStart, rangeText } from './timeline.js';
import { SEVERITY, byHealth, byText, groupBy } from './traffic.js';
import { empty, limitNote, loading, matchesSearch, panel, searchBox, status, table } from './widgets.js';

const EVENTS_MAX = 100;
const STATES = { alive: 'ok', suspect: 'degraded', dead: 'failing' };
const RESULTS = { ok: 'ok', warning: 'degraded', error: 'failing' };

const levelOf = (member) => STATES[member.state] ?? 'idle';

function memberTable(all) {
  const hasRtt = (m) => m.state === 'alive' && m.rtt_ms > 0;
  const slowest = Math.max(...all.filter(hasRtt).map((m) => m.rtt_ms));
  const state = (m) => [m.state, m.drained_since && 'drained', m.restarting && 'restarting'].filter(Boolean).join(', ');
  const roundTrip = (m) => (m.self ? h('span.muted', 'this node') : !hasRtt(m) ? null
    : h('span.meter', h('span', h('i', { style: `width: ${(100 * m.rtt_ms) / slowest}%` })),
      h('span', duration(m.rtt_ms))));
  return table([
    { title: 'Node', cell: (m) => h('strong', m.name) },
    { title: 'State', cell: (m) => status(levelOf(m), state(m)) },
    { title: 'Changed', cell: (m) => ago(m.since, now()) },
    { title: 'Address', cell: (m) => m.address },
    { title: 'Site', optional: true, cell: (m) => m.site ?? null },
    { title: 'Zone', optional: true, cell: (m) => m.zone || null },
    { title: 'Version', cell: (m) => m.version },
    { title: 'Offers', number: true, cell: (m) => count(m.services ?? 0, 'service') },
    { title: 'Round trip', number: true, cell: roundTrip },
  ], all, (m) => ({ 'data-key': m.id, class: levelOf(m) }));
}

// The command `check` derives these from the members and from `analyze`, and so does the page.
function findingsOf(check, analysis) {
  const all = members.data.members;
  const named = (state) => list(all.filter((m) => m.state === state).map((m) => m.name));
  const versions = [...groupBy(all.filter((m) => m.state === 'alive'), (m) => m.version).keys()];
  return [
    named('dead') && { level: 'failing', message: `nodes are dead: ${named('dead')}`,
      hint: 'start gossamer there; if a machine is gone for good: gossamer node forget NAME' },
    named('suspect')
      && { level: 'degraded', message: `nodes do not respond: ${named('suspect')}`, hint: 'gossamer members' },
    versions.length > 1 && { level: 'degraded', message: `nodes run different versions: ${list(versions)}` },
    ...check.check.map((f) => ({ ...f, level: RESULTS[f.result] ?? 'idle' })),
    ...analysis.errors.map((f) => ({ ...f, level: 'failing' })),
    ...analysis.warnings.map((f) => ({ ...f, level: 'degraded' })),
  ].filter(Boolean).sort(byHealth);
}

function findingList(findings) {
  const item = (f) => h('li', status(f.level, f.message), f.hint && h('small', f.hint));
  const passed = findings.filter((f) => f.level === 'ok');
  return [
    h('ul.findings', findings.filter((f) => f.level !== 'ok').map(item)),
    h('details', { open: passed.length === findings.length },
      h('summary', `${count(passed.length, 'check')} passed`), h('ul.findings', passed.map(item))),
  ];
}

export function nodesView() {
  const checks = new Feed(15000, () => [api('check'), api('analyze')]);
  const events = new Feed(3000, () => api('events', { mesh: true, ...period() ?? { since: rangeStart() } }));

  function draw(root) {
    if (!members.data) return patch(root, loading());
    const all = members.data.members.filter((m) => matchesSearch(m.name, m.address, m.site, m.zone, m.state))
      .sort(byText((m) => m.name)).sort((a, b) => SEVERITY[levelOf(b)] - SEVERITY[levelOf(a)]);
    const self = members.data.members.find((m) => m.self)?.name;
    const happened = mergeEvents(events.data?.events ?? []).filter((e) => matchesSearch(e.text));
    return patch(root,
      h('div.toolbar', h('h1', 'Nodes'), h('span.note', `As ${self} sees them now`),
        searchBox('Find a node or an event')),
      h('section.panel.members', memberTable(all) ?? empty('No node matches the search')),
      h('div.columns',
        panel('Findings', { note: `gossamer check on ${self}` },
          checks.data ? findingList(findingsOf(...checks.data)) : loading()),
        panel('Events', { note: period() ? 'In this period' : `Of all nodes, in ${rangeText()}` },
          !events.data ? loading() : eventTable(happened.slice(0, EVENTS_MAX))
            ?? empty('No events',
              'Nodes log changes of members, policy and endpoints. Select another period to see more.'),
          limitNote(EVENTS_MAX, happened.length, 'event'))));
  }

  return {
    draw,
    command: () => [command('members'), command('check'), command('events', '--all-nodes', rangeOptions())].join('; '),
    covers: () => 'Now',
  };
}
