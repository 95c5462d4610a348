// The frame of the page. It picks the view for the URL, runs the feeds, and redraws after each change.

import { catalog, feeds, members, now, takeToken } from './api.js';
import { costView } from './cost.js';
import { h, patch } from './dom.js';
import { ago, clock, count, list } from './format.js';
import { graphView } from './graph.js';
import { nodesView } from './nodes.js';
import { requestsView } from './requests.js';
import { link, readRoute, route } from './route.js';
import { runView } from './run.js';
import { serviceView } from './service.js';
import { servicesView } from './services.js';
import { drawTimeline } from './timeline.js';
import { empty, icon, loading, status } from './widgets.js';

// A view is a function that creates its feeds and returns { draw(element), command() }.
// It may also have close(), and covers() if it shows another time than the last minute.
// With hasOwnPeriod, it gets no timeline.
const VIEWS = new Map([
  ['graph', { title: 'Graph', open: graphView }],
  ['services', { title: 'Services', open: servicesView }],
  ['service', { tab: 'services', open: serviceView }],
  ['requests', { title: 'Requests', open: requestsView }],
  ['cost', { title: 'Cost', open: costView }],
  ['run', { tab: 'cost', open: runView }],
  ['nodes', { title: 'Nodes', open: nodesView }],
]);
const TICK_MS = 200;

const sharedFeeds = new Set(feeds);
const element = (id) => document.getElementById(id);
let view = null;
let viewPath = null;
let hasToken = false;
let frame = 0;
let drawn = 0;

function missingView() {
  return {
    draw: (root) => patch(root, empty('There is no such page', h('a', { href: '#/graph' }, 'Show the graph'))),
    command: () => '',
  };
}

function openView() {
  view?.close?.();
  for (const feed of feeds) if (!sharedFeeds.has(feed)) feeds.delete(feed);
  const entry = VIEWS.get(route.path[0]);
  viewPath = String(route.path);
  view = (entry?.open ?? missingView)(...route.path.slice(1));
  element('view').replaceChildren();
  element('view').className = entry ? `view-${route.path[0]}` : '';
  element('view').scrollTop = 0;
  document.title = `${entry?.title ?? route.path.at(-1)} · Gossamer`;
}

// ---- theme ----

const prefersDark = matchMedia('(prefers-color-scheme: dark)');
const systemTheme = () => (prefersDark.matches ? 'dark' : 'light');

function applyTheme() {
  document.documentElement.dataset.theme = localStorage.getItem('theme') ?? systemTheme();
  scheduleDraw();
}

function switchTheme() {
  const other = document.documentElement.dataset.theme === 'dark' ? 'light' : 'dark';
  if (other === systemTheme()) localStorage.removeItem('theme');
  else localStorage.setItem('theme', other);
  applyTheme();
}

// ---- the frame ----

const currentMembers = () => (members.data?.members ?? []).filter((m) => m.state !== 'left');

function header() {
  const tab = VIEWS.get(route.path[0])?.tab ?? route.path[0];
  const all = currentMembers();
  const alive = all.filter((m) => m.state === 'alive').length;
  const health = members.error ? status('idle', 'nodes unknown')
    : status(alive < all.length ? 'failing' : 'ok', `${alive} of ${count(all.length, 'node')} alive`);
  return [
    h('a.brand', { href: '#/graph' }, h('img', { src: 'icon.svg', alt: '' }), 'Gossamer'),
    h('nav', [...VIEWS].filter(([, v]) => v.title).map(([name, v]) => h('a',
      { href: link([name]), 'aria-current': name === tab && 'page' }, v.title))),
    h('a.members', { href: link(['nodes']), hidden: all.length === 0 }, health),
    h('button.plain', { onclick: switchTheme, 'aria-label': 'Switch between light and dark' }, icon('theme')),
  ];
}

// The nodes whose figures are not on the page, as a map from the name to the reason.
function missingNodes() {
  const missing = new Map();
  const responses = [...feeds].filter((f) => f.current).flatMap((f) => f.data ?? []);
  // The totals of cost do include the nodes that are missing; see gapRemark() in cost.js.
  // The list of runs names its own gaps.
  const surveys = responses.filter((r) => !Array.isArray(r.cost));
  for (const m of surveys.flatMap((r) => r.missing ?? [])) if (m.node) missing.set(m.node, m.why);
  for (const m of currentMembers()) if (m.state === 'dead') missing.set(m.name, 'is dead');
  return missing;
}

function notices(stale) {
  const notice = (level, title, ...text) => h('p.notice', { class: level }, status(level, title), h('span', text));
  if (stale.length > 0) {
    const oldest = Math.min(...stale.map((f) => f.received || Infinity));
    const reason = stale.find((f) => f.error)?.error.message ?? 'the node responds slowly';
    return oldest === Infinity ? notice('failing', 'No data', `The request failed: ${reason}.`)
      : notice('failing', 'Stale data', `The last update was at ${clock(oldest)}: ${reason}.`);
  }
  if ([...feeds].some((f) => f.current && [f.data ?? []].flat().some((r) => r.only_this_node))) {
    return notice('degraded', 'Only this node', 'This node is limited, so it shows only its own requests. ',
      'For the whole mesh, open the dashboard on a full node.');
  }
  const missing = [...missingNodes()];
  return missing.length > 0 && notice('degraded', 'Incomplete figures',
    `${list(missing.map(([name, why]) => `Node ${name} ${why}`), 3)}. `,
    `Requests sent from ${missing.length > 1 ? 'these nodes' : 'that node'} are not included. `,
    h('a', { href: link(['nodes']) }, 'Show the nodes'));
}

function footer() {
  const text = view.command();
  const self = members.data?.members.find((m) => m.self);
  const copy = async (event) => {
    getSelection().selectAllChildren(event.target.previousSibling);
    await navigator.clipboard?.writeText(text).catch(() => {}); // the selection can still be copied
  };
  return [
    h('div.command', text && [h('span', 'Same as'), h('code', text), h('button.plain', { onclick: copy }, 'Copy')]),
    self && h('span', `Through ${self.name} · updated ${ago(members.received, now())}`),
  ];
}

function draw() {
  frame = 0;
  drawn = performance.now();
  patch(element('header'), header());
  if (!hasToken || [...feeds].some((f) => f.error?.status === 401)) {
    hasToken = false;
    viewPath = null;
    for (const id of ['notices', 'timeline', 'footer']) patch(element(id));
    element('view').replaceChildren(empty('This page needs the token of the dashboard',
      'Open the URL that ', h('code', 'gossamer dashboard'), ' printed. It changes at each start.'));
    return;
  }
  const stale = [...feeds].filter((f) => f.error || f.late);
  patch(element('notices'), notices(stale));
  document.body.classList.toggle('stale', stale.some((f) => f.data));
  element('view').ariaBusy = [...feeds].some((f) => f.source() && !f.current);
  if (view.hasOwnPeriod) patch(element('timeline'));
  else drawTimeline(element('timeline'), view.covers?.());
  if (catalog.data) view.draw(element('view'));
  else patch(element('view'), !catalog.error && loading());
  patch(element('footer'), footer());
}

function scheduleDraw() {
  frame ||= requestAnimationFrame(draw);
}

function tick() {
  if (!hasToken) return;
  for (const feed of feeds) feed.tick();
  if (performance.now() - drawn > 2000) scheduleDraw(); // data also becomes stale without an event
}

function navigate() {
  if (!hasToken || location.hash.startsWith('#token=')) {
    hasToken = takeToken();
    for (const feed of feeds) feed.error = null;
  }
  readRoute();
  if (String(route.path) !== viewPath) openView();
  tick();
  scheduleDraw();
}

function onKey(event) {
  const search = document.querySelector('.search');
  if (event.key !== '/' || !search || event.target === search) return;
  event.preventDefault();
  search.focus();
}

addEventListener('hashchange', navigate);
addEventListener('redraw', scheduleDraw);
addEventListener('resize', scheduleDraw);
addEventListener('keydown', onKey);
prefersDark.addEventListener('change', applyTheme);
setInterval(tick, TICK_MS);
applyTheme();
navigate();
