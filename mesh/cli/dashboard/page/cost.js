// What the mesh has spent on models: by day, run, caller, model, provider and user, and the budgets.

import { cachedShare, costOf, costText, inputOf, outputOf, shareMeter, sizeIn, tokensOf } from './amounts.js';
import { Feed, api, now } from './api.js';
import { destroyCharts, drawBars, hasCharts } from './charts.js';
import { h, patch } from './dom.js';
import { command, count, duration, list, money, percent, short } from './format.js';
import { here, link, route, serviceLink } from './route.js';
import { JOURNAL_POLL_MS, runsOf } from './runs.js';
import { callerService } from './traffic.js';
import { choice, empty, figure, leftOut, loading, matchesSearch, panel, refreshButton, searchBox, status, table }
  from './widgets.js';

const POLL_MS = 15000; // each poll asks all nodes
const ROWS_MAX = 10;
const BUDGETS_MAX = 50;
const DAY_MS = 86400e3;
const ONLY_LARGEST_USERS = 'On days for which a node has no journal, only its largest users have names.';
const FILTERS = ['caller', 'model', 'provider', 'user'];

// On the page of a service, twenty callers with room to spare would push everything else out of
// sight. So `brief` shows only the budgets that are nearly used up, and a link to all.
export function budgetPanel({ limits, currency }, { brief = false } = {}) {
  const share = (b) => b.used / b.allowed;
  const level = (b) => (share(b) >= 1 ? 'failing' : share(b) >= 0.8 ? 'degraded' : 'ok');
  const amount = (b, n) => (b.unit === 'cost' ? money(n, currency) : short(n));
  const unit = (b) => (b.unit === 'cost' ? '' : ` ${b.unit}`);
  const showsAll = route.params.budgets === 'all';
  const budgets = limits.filter((b) => b.allowed && (showsAll || !brief || level(b) !== 'ok'))
    .sort((a, b) => share(b) - share(a)).slice(0, showsAll ? Infinity : BUDGETS_MAX);
  return panel('Budgets', { class: 'budgets', note: 'For the whole mesh, in the present window' },
    table([
      !brief && { title: 'Service', cell: (b) => h('a.strong', { href: serviceLink(b) }, b.service) },
      { title: 'Budget', cell: (b) => h('strong', b.limit) },
      { title: 'Caller', class: 'name', cell: (b) => b.caller },
      { title: 'User', class: 'name', optional: true, cell: (b) => b.value && h('bdi', b.value) },
      { title: 'Share', cell: (b) => status(level(b), percent(share(b))) },
      { title: 'Used', number: true, cell: (b) => `${amount(b, b.used)} of ${amount(b, b.allowed)}${unit(b)}` },
      { title: 'Estimated', number: true, optional: true, cell: (b) => (b.estimated ? amount(b, b.estimated) + unit(b) : null) },
      { title: 'Refused', number: true, cell: (b) => count(b.refused, 'request') },
      { title: 'Reset in', number: true, cell: (b) => duration(Math.max(b.reset - now(), 1) * 1000) },
    ], budgets, (b) => ({ class: level(b) })),
    budgets.length < limits.filter((b) => b.allowed).length && h('p.more', budgets.length === 0 && 'None is nearly used up. ',
      h('a', { href: here({ budgets: 'all' }) }, `Show all (${limits.length})`)));
}

function largestPanel(title, { cost: rows, total, currency }, first, note) {
  return panel(title, { note }, table([
    first,
    sizeIn(total)(total) > 0 && { title: 'Share', number: true, cell: (row) => shareMeter(row, total) },
    { title: 'Tokens', number: true, cell: (row) => short(tokensOf(row)) },
    { title: 'Cached', number: true, cell: cachedShare },
    { title: 'Cost', number: true, cell: (row) => costText(row, currency) },
  ], rows.slice(0, ROWS_MAX)),
  rows.length > ROWS_MAX && h('p.more', `The ${ROWS_MAX} largest of ${short(rows.length)}`));
}

// A click on a name narrows the page to it.
function nameColumn(title, key, none) {
  const cell = (row) => (row[key] && row[key] !== '(others)'
    ? h('a.strong', { href: here({ [key]: row[key], q: null }) }, h('bdi', row[key]))
    : h('span.muted', row[key] || none));
  return { title, cell, class: 'name' };
}

// For the page of a service: what it has spent this month as a caller.
export function spendingOf(caller) {
  const spent = new Feed(POLL_MS, () => api('cost', { caller, by: 'model' }));
  return () => spent.data?.cost.length > 0 && largestPanel('Spent this month', spent.data,
    { title: 'Model', cell: (row) => h('strong', row.model || 'unknown') },
    h('a', { href: link(['cost'], { caller }) }, `${costText(spent.data.total, spent.data.currency)} in all`));
}

function periods() {
  const date = new Date(now() * 1000);
  const month = (back) => new Date(Date.UTC(date.getUTCFullYear(), date.getUTCMonth() - back)).toISOString().slice(0, 7);
  return [['', 'This month'], ['30d', 'The last 30 days'], ['90d', 'The last 90 days'],
    ...Array.from({ length: 12 }, (_, i) => [month(i + 1), month(i + 1)])];
}

function question() {
  const { days, caller, model, provider, user } = route.params;
  return { since: days, until: days?.includes('-') ? days : undefined, caller, model, provider, user };
}

function userPanel(data) {
  const isSearch = Boolean(route.params.q?.trim());
  const rows = isSearch ? data.cost.filter((row) => matchesSearch(row.user)) : data.cost;
  if (rows.some((row) => row.user)) {
    return largestPanel('Users', { ...data, cost: rows }, nameColumn('User', 'user', 'no user'));
  }
  return isSearch && panel('Users', {}, empty('No user matches the search',
    data.has_other_users ? ONLY_LARGEST_USERS : 'It covers the selected period and filters.'));
}

function bannedPanel({ banned: rows, currency }) {
  return panel('Banned invites', { note: 'What they have reported is not in the figures above' }, table([
    { title: 'Invite', cell: (row) => h('strong', row.invite) },
    { title: 'Tokens', number: true, cell: (row) => short(tokensOf(row)) },
    { title: 'Cost', number: true, cell: (row) => costText(row, currency) },
  ], rows));
}

function tierText({ tiers }) {
  const calls = tiers.map((row) => `${row.model}, ${row.tier} (${row.calls})`);
  return `The total has the standard price for calls at another tier: ${list(calls)}`;
}

function unknownText({ unknown }) {
  return `The total may lack calls whose usage is unknown: ${list(unknown.map((row) => `${row.request} (${row.calls})`))}`;
}

// The mesh keeps the cost of a node that has crashed, and lacks at most its last calls. That gap
// remains after the node is back, so it is a remark below the total, and not a missing node.
function gapRemark({ missing }) {
  const gaps = missing.map(({ node, why }) => `Node ${node} ${why}`);
  return gaps.length > 0 && h('p.more.gaps', `${list(gaps, 3)}.`);
}

function userRemark({ has_other_users: hasOthers }) {
  return route.params.user && hasOthers && h('p.more.others', `Calls of this user may be missing. ${ONLY_LARGEST_USERS}`);
}

function figureRow({ total, cost: days, currency }) {
  return h('dl.figures',
    figure('Cost', costText(total, currency)),
    figure('On a day with calls', costOf(total) > 0 && money(costOf(total) / days.length, currency)),
    figure('Calls', short(total.calls)),
    figure('Input', `${short(inputOf(total))} tokens`),
    figure('Of that, cached', cachedShare(total)),
    figure('Output', `${short(outputOf(total))} tokens`),
    total.estimated_cost > 0 && figure('Estimated (~)', money(total.estimated_cost, currency)),
    total.unpriced_tokens > 0 && figure('Without a price', status('degraded', `${short(total.unpriced_tokens)} tokens`)));
}

function drawDays(canvas, { since, until, cost: rows, total, currency }) {
  const byDay = new Map(rows.map((row) => [row.day, sizeIn(total)(row)]));
  const labels = [];
  for (let ms = Date.parse(since); ms <= Date.parse(until); ms += DAY_MS) labels.push(new Date(ms).toISOString().slice(0, 10));
  const format = costOf(total) > 0 ? (amount) => money(amount, currency) : short;
  drawBars(canvas, { labels, values: labels.map((day) => byDay.get(day) ?? 0), format });
}

export function costView() {
  // A small user may be only in the journals, so a question about one user goes to all of them.
  const days = new Feed(POLL_MS, () => api('cost', { ...question(), by: 'day' }), () => {
    days.everyMs = route.params.user ? JOURNAL_POLL_MS : POLL_MS;
    largest.refresh();
  });
  // The first feed has made the node fetch the newest totals.
  const largest = new Feed(Infinity, () => days.current
    && ['caller', 'model', 'provider'].map((by) => api('cost', { ...question(), by, stored: !route.params.user })));
  const users = new Feed(JOURNAL_POLL_MS, () => days.current && days.data.cost.length > 0
    && api('cost', { ...question(), by: 'user' }));
  const runPanel = runsOf(question);
  const budgets = new Feed(5000, () => api('limits'));
  let charted = [];

  const filters = () => FILTERS.filter((key) => route.params[key]).map((key) => h('a.button.filter',
    { href: here({ [key]: null }), title: 'Remove this filter' }, `${key} `, h('bdi', route.params[key]), ' ✕'));

  function searchPanels() {
    if (!days.data) return loading();
    const data = days.data.cost.length > 0 ? users.data : days.data;
    return [data ? userPanel(data) : loading(), runPanel()];
  }

  function spentPanels() {
    if (!days.data) return loading();
    if (days.data.cost.length === 0) {
      return [h('section.panel', empty('No calls to models in this period',
        days.data.unknown?.length > 0 ? unknownText(days.data) : 'Only calls that pass through a node are counted.'),
      gapRemark(days.data), userRemark(days.data)), runPanel()];
    }
    const [callers, models, providers] = largest.data ?? [];
    const title = costOf(days.data.total) > 0 ? 'Cost by day' : 'Tokens by day';
    return [
      h('section.panel', { 'data-key': 'figures' }, figureRow(days.data),
        days.data.unknown?.length > 0 && h('p.more', unknownText(days.data)),
        days.data.tiers?.length > 0 && h('p.more', tierText(days.data)),
        gapRemark(days.data), userRemark(days.data)),
      panel(title, { note: 'Days are in UTC' }, !hasCharts ? leftOut('charts', 'Chart.js') :
        h('div.charts.days', h('figure', h('div', h('canvas', { role: 'img', 'aria-label': `Chart: ${title}` }))))),
      runPanel(),
      largest.data && h('div.columns', { 'data-key': 'largest' },
        largestPanel('Callers', callers, nameColumn('Caller', 'caller', 'unknown')),
        largestPanel('Models', models, nameColumn('Model', 'model', 'unknown')),
        providers.cost.some((row) => row.provider)
          && largestPanel('Providers', providers, nameColumn('Provider', 'provider', 'unknown')),
        users.data && userPanel(users.data)),
    ];
  }

  function draw(root) {
    const agent = route.params.caller && callerService(route.params.caller);
    patch(root,
      h('div.toolbar', h('h1', 'Cost'),
        h('span.note', days.data && `Calls to models from ${days.data.since} to ${days.data.until}`),
        agent && h('a.button', { href: serviceLink(agent) }, 'Show the service'),
        filters(), searchBox('Find a user or a run'), choice('days', 'Period', periods()), refreshButton()),
      route.params.q?.trim() ? searchPanels() : [
        spentPanels(),
        days.data?.banned?.length > 0 && bannedPanel(days.data),
        budgets.data?.limits.length > 0 && budgetPanel(budgets.data),
      ]);
    const canvas = root.querySelector('canvas');
    const from = [canvas, days.data, document.documentElement.dataset.theme];
    if (!canvas || from.every((value, i) => value === charted[i])) return;
    charted = from;
    destroyCharts();
    drawDays(canvas, days.data);
  }

  return {
    draw,
    command: () => command('cost', Object.entries(question()).map(([name, value]) => value && [`--${name}`, value])),
    close: () => destroyCharts({ all: true }),
    hasOwnPeriod: true,
  };
}
