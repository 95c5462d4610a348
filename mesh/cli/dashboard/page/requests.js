// Failed, slow and open requests (`why`), and live ones (`tap`).

import { Feed, api, redraw, settings } from './api.js';
import { attemptsOf, callsOf, levelOf, openCalls, outcome, requestDetails, target, timeOf } from './attempts.js';
import { h, patch } from './dom.js';
import { NONE, clock, command, count, duration, list } from './format.js';
import { NO_PERIOD, here, link, period, route, setParams } from './route.js';
import { rangeOptions, rangeStart, rangeText } from './timeline.js';
import { services } from './traffic.js';
import { choice, empty, limitNote, loading, matchesSearch, namespaceChoice, searchBox, status }
  from './widgets.js';

const ROWS_MAX = 100;
const ID_MAX = 200; // a longer search is no request id
const HEADINGS = ['Time', 'Result', 'Caller', 'Request', 'Instance', 'Attempts', 'Duration'];

// Applications pass a request id on, so the id alone does not identify a record.
// The time of an open request is derived from its age, so it may differ between two responses.
const keyOf = (r) => [!r.waits_for && r.time, r.at, r.direction, r.host, r.id].join(' ');

function matches(r) {
  const attempts = attemptsOf(r).flatMap((a) => [a.endpoint, a.why]);
  return matchesSearch(r.id, r.trace, r.caller, r.method, r.tool, r.waits_for, target(r), outcome(r), ...attempts);
}

function rowsOf(r, sameTrace) {
  const key = keyOf(r);
  const isOpen = route.params.open === key;
  const level = levelOf(r);
  const toggle = () => getSelection().isCollapsed && setParams({ open: isOpen ? null : key });
  const wait = r.waits_for && `${r.mirror ? "a mirror's copy; " : ''}has waited ${duration(r.waited_ms)} for ${r.waits_for}`;
  const reason = wait || (level === 'ok' ? r.retried && `retried after ${r.retried}` : r.why);
  return [
    h('tr.request', { 'data-key': key, class: isOpen && 'open', onclick: toggle },
      h('td.tight', h('button.plain.disclose', { 'aria-expanded': String(isOpen) }, clock(timeOf(r)))),
      h('td.tight', status(level, outcome(r))),
      h('td', r.caller ?? NONE),
      h('td.wrap', h('span.muted', r.method), ' ', target(r), reason && h('small', reason)),
      h('td', r.endpoint ?? NONE, h('span.muted', [r.node && ` on ${r.node}`, r.version && `, ${r.version}`])),
      h('td.number', count(r.attempts, 'attempt')),
      h('td.number', duration(r.latency_ms ?? r.ms))),
    isOpen && h('tr.open', { 'data-key': `${key} details` }, h('td', { colspan: HEADINGS.length }, requestDetails(r, sameTrace))),
  ];
}

function serviceChoice() {
  const inside = [...services().values()].filter((s) => !route.params.ns || s.namespace === route.params.ns);
  const names = [...new Set(inside.map((s) => s.service))].sort();
  return choice('service', 'Service', [['', 'All services'], ...names.map((n) => [n, n])]);
}

export function requestsView(mode) {
  const isLive = mode === 'live' && !settings.data?.viewer;
  const isSlow = mode === 'slow';
  const isNow = mode === 'open';
  const filter = () => ({ namespace: route.params.ns, service: route.params.service });
  const tap = { id: 0, filter: null, requests: [], notes: [], paused: false };
  const isPaused = () => tap.paused || isHeld();

  function tapUrl() {
    if (tap.filter !== JSON.stringify(filter())) {
      Object.assign(tap, { id: Math.ceil(Math.random() * 2 ** 48), filter: JSON.stringify(filter()), requests: [] });
    }
    return !isPaused() && api('tap', { id: tap.id, headers: true, ...filter() });
  }

  function onTapped(data) {
    if (!feed.current) return;
    const nodesWith = (field) => list(data.tap.filter((r) => r[field]).map((r) => r.at));
    tap.notes = [
      nodesWith('refused') && `Too many taps are open on ${nodesWith('refused')}.`,
      nodesWith('dropped') && `Some requests of ${nodesWith('dropped')} were left out. Select a service.`];
    tap.requests = [...data.tap.filter((r) => r.time && matches(r)).reverse(), ...tap.requests].slice(0, ROWS_MAX);
  }

  const when = () => (isNow ? { open: true } : period() ?? { since: rangeStart() });
  const feed = isLive ? new Feed(700, tapUrl, onTapped)
    : new Feed(2000, () => api('why', { ...when(), ...filter(), ...isSlow && { slow: true } }));

  function openNotes() {
    const nodesWith = (field) => list([...new Set(feed.data.why.filter((r) => field in r).map((r) => r.at))]);
    return [
      nodesWith('left_out') && `Newer requests of ${nodesWith('left_out')} were left out. Select a service.`,
      nodesWith('silent_worker') && `A worker of ${nodesWith('silent_worker')} has not responded.`];
  }

  // The nodes are also asked for the search text as an id, because it may belong to a request of another tab
  // or period. Callers choose ids freely, and nodes compare them exactly. Their own ids are in lower case.
  function searchedIds() {
    const text = route.params.q?.trim();
    return !isLive && text?.length > 0 && text.length <= ID_MAX && [...new Set([text, text.toLowerCase()])];
  }
  const found = new Feed(5000, () => searchedIds() && searchedIds().map((id) => api('why', { id })));

  function newest() {
    if (isLive) return tap.requests.filter(matches);
    const byId = searchedIds() && found.current ? found.data.flatMap((response) => response.why) : [];
    const records = [...feed.data?.why ?? [], ...byId].filter((r) => r.time);
    const all = [...new Map(records.map((r) => [keyOf(r), r])).values()].sort((a, b) => timeOf(a) - timeOf(b));
    const calls = (isNow ? openCalls(all) : callsOf(all)).filter((r) => byId.includes(r) || matches(r));
    if (isNow) return calls;
    return isSlow ? calls.sort((a, b) => (b.latency_ms ?? b.ms) - (a.latency_ms ?? a.ms)) : calls.reverse();
  }

  // While the details of an ended request are shown, the list stands still, or newer requests would push it away.
  let listed = [];
  let listedFor = null;
  const opened = () => listed.find((r) => keyOf(r) === route.params.open);
  const isHeld = () => Boolean(opened()) && !isNow;

  function updateList() {
    const question = here({ open: null });
    if (isHeld() && question !== listedFor) setParams({ open: null });
    if (!isHeld()) listed = newest();
    listedFor = question;
  }

  const trace = new Feed(5000, () => opened()?.trace && api('why', { id: opened().trace }));

  function nothing() {
    if (route.params.q) {
      return empty('No request matches the search', 'It covers ids, callers, paths, results and instances.');
    }
    if (isNow) return empty('No request is open', 'A request is listed here from its first byte until it has ended.');
    if (isSlow) {
      return empty(`No slow requests ${period() ? 'in this period' : `in ${rangeText()}`}`,
        'Nodes keep examples of the slowest requests of each service, if they took 100 ms or more.');
    }
    return isLive ? empty('Waiting for requests', 'A request appears here when it ends, on whichever node.')
      : empty(`No failed requests ${period() ? 'in this period' : `in ${rangeText()}`}`,
        'Nodes record requests that failed or were retried. They keep a limited number, so older ones may be gone.');
  }

  function draw(root) {
    if ((isLive || isNow) && period()) location.replace(link(['requests'], route.params)); // only failures are kept
    updateList();
    const { ns, service, q } = route.params;
    const tab = (title, path, current) => h('a',
      { href: link(path, { ns, service, q, ...['open', 'live'].includes(path[1]) && NO_PERIOD }), 'aria-current': current && 'page' }, title);
    const pause = () => {
      tap.paused = !isPaused();
      setParams({ open: null });
      redraw();
    };
    patch(root,
      h('div.toolbar', h('h1', 'Requests'),
        h('nav.group', tab('Failed or retried', ['requests'], !isLive && !isSlow && !isNow),
          tab('Slowest', ['requests', 'slow'], isSlow), tab('Open', ['requests', 'open'], isNow),
          !settings.data?.viewer && tab('Live', ['requests', 'live'], isLive)),
        (isLive || isHeld()) && h('button', { onclick: pause }, isPaused() ? 'Resume' : 'Pause'),
        h('span.note', (isNow && feed.data ? openNotes() : tap.notes).filter(Boolean).join(' ')),
        searchBox('Find a request'), serviceChoice(), namespaceChoice()),
      h('section.panel', !feed.data ? loading() : listed.length === 0 ? nothing() : h('div.table', h('table',
        h('thead', h('tr', HEADINGS.map((title, i) => h('th', { scope: 'col', class: i >= 5 && 'number' }, title)))),
        h('tbody', listed.slice(0, ROWS_MAX).map((r) => rowsOf(r, trace.data?.why ?? []))))),
      limitNote(ROWS_MAX, listed.length, 'request')));
  }

  function commandLine() {
    const { ns, service } = route.params;
    if (isLive) return command('tap', service, ns && ['-n', ns], '--headers');
    if (opened()?.id) return command('why', opened().id);
    const where = [service && ['--service', service], ns && ['-n', ns]];
    return isNow ? command('why', '--open', ...where) : command('why', isSlow && '--slow', ...where, rangeOptions());
  }

  return { draw, command: commandLine, covers: () => (isLive || isNow ? 'Now' : `In ${rangeText()}`) };
}
