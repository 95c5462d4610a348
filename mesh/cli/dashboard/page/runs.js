// The list of the most expensive runs, and the search for one run.

import { costText, shareMeter, sizeIn, tokensOf } from './amounts.js';
import { Feed, api } from './api.js';
import { h } from './dom.js';
import { count, dateTime, list, short } from './format.js';
import { here, link, route } from './route.js';
import { empty, loading, matchesSearch, panel, status, table } from './widgets.js';

export const JOURNAL_POLL_MS = 60000; // each poll makes all nodes search their journals
export const ID_DIGITS = 12; // of the 32 of a run's id, that many are shown
const ROWS_MAX = 10;
const MISSING_MAX = 20;

export const isRunId = (text) => /^[\da-f]{32}$/.test(text);

// The search box takes the id of a run, or a whole traceparent.
function searchedId() {
  const text = (route.params.q ?? '').trim().toLowerCase();
  const id = text.match(/^[\da-f]{2}-(\w+)-\w{16}-\w{2}$/)?.[1] ?? text;
  return isRunId(id) && id;
}

// Says which calls a response from the journals cannot have.
export function journalRemarks({ journal_begins_ms: beginsMs, missing, unasked }) {
  const gaps = missing.map(({ node, why }) => `node ${node} ${why}`);
  const lacks = [list(gaps, MISSING_MAX), unasked && `${count(unasked, 'node')} could not be asked`].filter(Boolean);
  return h('p.more.journal',
    lacks.length > 0 && status('degraded', `Calls may be missing: ${lacks.join(', ')}.`),
    beginsMs && h('span', `The journal of calls begins at ${dateTime(beginsMs / 1000)}.`));
}

function runTable(runs, { total, currency }) {
  const id = (row) => h('a', { href: link(['run', row.run]), title: row.run }, h('code', row.run.slice(0, ID_DIGITS)));
  const user = (row) => h('a.strong', { href: here({ user: row.user, q: null }) }, h('bdi', row.user));
  return table([
    { title: 'Run', class: 'tight', cell: id },
    { title: 'Cost', number: true, cell: (row) => h('strong', costText(row, currency)) },
    total && sizeIn(total)(total) > 0 && { title: 'Of these runs', number: true, cell: (row) => shareMeter(row, total) },
    { title: 'Started', class: 'tight', cell: (row) => dateTime(new Date(row.started) / 1000) },
    { title: 'First caller', class: 'name', cell: (row) => row.caller || null },
    { title: 'User', class: 'name', optional: true, cell: (row) => (row.user ? user(row) : null) },
    { title: 'Model calls', number: true, cell: (row) => short(row.calls) },
    { title: 'Tokens', number: true, cell: (row) => short(tokensOf(row)) },
  ], runs, (row) => ({ 'data-key': row.run }));
}

function foundRun(data) {
  const { run, started_ms: started, user, calls, total, currency } = data;
  if (calls.length === 0) return [empty('No node has a call of this run'), journalRemarks(data)];
  return [runTable([{ ...total, run, started, user, caller: calls[0].caller }], { currency }), journalRemarks(data)];
}

function noRuns({ has_more: hasMore, cost: all }) {
  if (all.length === 0) {
    return empty('No runs', 'A call belongs to a run if it has the header ', h('code', 'traceparent'),
      ', or comes from ', h('code', 'gossamer exec'), '.');
  }
  return empty('No run matches the search', hasMore && `It covers the ${all.length} most expensive runs. `
    + 'For another run, enter its whole id, or select its user.');
}

function listedRuns(data) {
  const matching = data.cost.filter((row) => matchesSearch(row.run, row.caller, row.user));
  const shown = route.params.runs === 'all' ? matching : matching.slice(0, ROWS_MAX);
  const isCut = shown.length < matching.length;
  return [
    runTable(shown, data) ?? noRuns(data),
    isCut && h('p.more', h('a', { href: here({ runs: 'all' }) }, `Show ${matching.length - shown.length} more`)),
    !isCut && shown.length > 0 && data.has_more && h('p.more',
      `Only the ${data.cost.length} most expensive runs are listed. Select a user, a caller or a model to see others.`),
    journalRemarks(data),
  ];
}

// Returns a function that draws the panel. question() returns the period and the filters.
export function runsOf(question) {
  const listed = new Feed(JOURNAL_POLL_MS, () => api('cost', { ...question(), by: 'run' }));
  const found = new Feed(JOURNAL_POLL_MS, () => searchedId() && api('run', { id: searchedId() }));
  return () => {
    if (searchedId()) {
      return panel('Run', { class: 'runs', note: 'Whatever the period and the filters' },
        found.current ? foundRun(found.data) : loading());
    }
    const { since, until, ...filters } = question();
    const note = Object.values(filters).some(Boolean) && 'The figures count only calls that match the filters';
    return panel('Most expensive runs', { class: 'runs', note }, listed.data ? listedRuns(listed.data) : loading());
  };
}
