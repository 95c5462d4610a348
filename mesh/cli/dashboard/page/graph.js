// The graph: who calls whom, and where requests fail.

import { Feed, api, catalog, members } from './api.js';
import { h, patch, svg } from './dom.js';
import { command, count, rate } from './format.js';
import { Layout } from './layout.js';
import { here, link, periodOptions, route, serviceLink } from './route.js';
import { drawBox, drawEdge, drawFrame, drawMark, labelSize, measure, styleFor } from './shapes.js';
import { Topology, neighbourhood } from './topology.js';
import { OLDER_EVERY_MS, byHealth, figures, groupBy, idOf, isTrouble, olderFigures, olderProblemsUrls, problemIndex,
  problemsUrl, services, success, sum, withQuiet } from './traffic.js';
import { Viewport } from './viewport.js';
import { empty, icon, leftOut, loading, matchesSearch, namespaceChoice, periodText, searchBox, status }
  from './widgets.js';

const BOXES_MAX = 300; // a larger mesh is shown by namespace
const MATCHES_MAX = 20; // of a search in a large graph
const PROVIDED_MAX = 20; // services whose idle providers are looked up
const PROBLEMS_SHOWN = 4;
const ASPECT = 2.4; // of the window that the layout aims for; constant, so resizing moves nothing

const isLarge = () => services().size > BOXES_MAX;

const problemsOf = (boxes) => boxes.filter((b) => isTrouble(b.health)).sort((a, b) => byHealth(a.health, b.health));

// The line above the graph: the problems with their causes first, or else the totals.
function headline(boxes, index) {
  const problems = problemsOf(boxes).sort(index.compare);
  const own = boxes.filter((b) => b.kind === 'service');
  const total = sum(own.map((b) => b.row).filter(Boolean));
  if (problems.length === 0) {
    return h('p.calm', total
      ? [status('ok', 'No problems'),
        `${count(own.length, 'service')} · ${rate(total.rps)} · ${success(total)} success`]
      : [status('idle', `No requests ${periodText()}`),
        'Edges appear when applications call services through a node.']);
  }
  const more = problems.length - PROBLEMS_SHOWN;
  return [
    problems.slice(0, PROBLEMS_SHOWN).map((b) => h('a.problem',
      { class: b.health.level, href: serviceLink(b), 'data-key': b.id },
      icon(b.health.level), b.kind === 'provider'
        ? [h('strong', b.service), `${b.name}: ${b.health.text}`] : [h('strong', b.title), b.health.text],
      b.health.quiet && ` in the last ${b.health.quiet}`)),
    more > 0 && h('a.more', { href: link(['services'], { ns: route.params.ns }) }, `${more} more`),
  ];
}

function namespaceTiles(boxes) {
  const tiles = [...groupBy(boxes.filter((b) => b.kind === 'service'), (b) => b.namespace)]
    .map(([name, all]) => ({ name, all, problems: problemsOf(all), row: sum(all.map((b) => b.row).filter(Boolean)) }))
    .map((t) => ({ ...t, level: t.problems[0]?.health.level ?? (t.row ? 'ok' : 'idle') }));
  return h('div.tiles', tiles.sort(byHealth).map((t) => h('a.tile',
    { class: t.level, href: here({ ns: t.name }), 'data-key': t.name },
    status(t.level, t.name),
    h('span', `${count(t.all.length, 'service')} · ${t.row ? rate(t.row.rps) : 'idle'}`),
    h('span.result', t.problems.length > 0 ? count(t.problems.length, 'problem')
      : t.row && `${success(t.row)} success`))));
}

// Returns the part of the mesh to draw, and a note if something is left out. In a graph that is too
// large for figures, a search shows only its matches and their neighbours.
function select(mesh) {
  const { ns, q } = route.params;
  const inside = (b) => !ns || b.namespace === ns;
  const graph = ns ? neighbourhood(mesh, inside) : mesh;
  const fits = ns ? graph.boxes.length <= BOXES_MAX : !isLarge();
  if (q ? styleFor(graph.boxes).labels : fits) return { graph };
  if (!ns && !q) return { note: `The mesh has ${count(services().size, 'service')}. Select a namespace, or search.` };
  const rank = (a, b) => byHealth(a.health, b.health) || (a.id < b.id ? -1 : 1);
  const found = graph.boxes.filter((b) => inside(b) && matchesSearch(b.name)).sort(rank);
  const first = new Set(found.slice(0, MATCHES_MAX));
  const near = neighbourhood(graph, (b) => first.has(b));
  const kept = new Set([...first, ...near.boxes.slice(0, BOXES_MAX - first.size)]);
  return {
    graph: {
      boxes: near.boxes.filter((b) => kept.has(b)),
      edges: near.edges.filter((e) => kept.has(e.from) && kept.has(e.to)),
    },
    note: found.length > first.size
      && `Showing ${first.size} of ${count(found.length, 'service')} and their neighbours. Search to see others.`,
  };
}

function legend(detailed) {
  return h('div.legend',
    status('failing', '5% or more not served, or overloaded'), status('degraded', 'degraded'),
    detailed ? [h('span.status', icon('lock'), 'encrypted, or within one node'), h('span', 'Edges: rate, success · p95 latency')]
      : h('span', 'Search, or select a namespace, to see figures'));
}

export function graphView() {
  const questions = (namespace) => [
    figures({ namespace, by: 'caller' }),
    figures({ namespace, by: 'version,site' }),
    figures({ namespace, by: 'provider', direction: 'target' }),
  ];
  // In a large mesh, only the selected namespace is polled every second.
  const narrow = () => isLarge() && route.params.ns;
  const whole = new Feed(1000, () => questions(), () => targets.tick());
  const part = new Feed(1000, () => catalog.data && narrow() && questions(route.params.ns));
  const older = new Feed(OLDER_EVERY_MS, () => catalog.data && (!isLarge() || narrow())
    && olderFigures({ namespace: narrow(), by: 'caller' }));
  const targets = new Feed(15000, () => whole.data && [...groupBy(whole.data[2].history, idOf).values()]
    .slice(0, PROVIDED_MAX).map(([{ namespace, service }]) => api('endpoints', { namespace, service })));
  const reported = new Feed(2000, problemsUrl);
  const olderProblems = new Feed(OLDER_EVERY_MS, () => older.data && olderProblemsUrls());
  const topology = new Topology();
  const layout = new Layout();
  const viewport = new Viewport();
  const [toolbar, overlay, controls] = [h('div.toolbar'), h('div.overlay'), h('div.controls')];
  let drawnFrom = [];
  let drawnFilter = null;

  function rows() {
    const ns = narrow() && part.current && route.params.ns;
    const [callers, versions, providers] = whole.data.map(({ history }, i) => (ns
      ? [...history.filter((row) => row.namespace !== ns), ...part.data[i].history] : history));
    const endpoints = (targets.data ?? []).flatMap((response) => response.endpoints);
    // A service that was removed does not come back for its old requests.
    const all = withQuiet(callers, older.data, (row) => `${row.caller} ${idOf(row)}`)
      .filter((row) => !row.quiet || services().has(idOf(row)));
    return { callers: all, versions, providers, targets: endpoints.filter((e) => e.node === '(external)') };
  }

  function drawCanvas(graph) {
    const style = styleFor(graph.boxes);
    const detailed = Boolean(style.labels);
    const { ns, q } = route.params;
    const label = detailed ? labelSize() : null;
    const byNamespace = !detailed && !ns && new Set(graph.boxes.map((b) => b.namespace)).size > 1;
    for (const box of graph.boxes) {
      if (byNamespace) box.title = box.name;
      Object.assign(box, measure(box, style));
    }
    const plan = layout.place(graph, { ...style, label, byNamespace, aspect: ASPECT });
    for (const box of graph.boxes) box.width = plan.boxes.get(box.id).width;
    const incomplete = whole.data[0].missing.length > 0 || members.data?.members.some((m) => m.state === 'dead');
    const silence = incomplete ? 'no data' : 'idle';
    const found = new Set(graph.boxes.filter((b) => matchesSearch(b.name)));
    const near = new Set(neighbourhood(graph, (b) => found.has(b)).boxes);
    const emphasis = (b) => (!q ? '' : found.has(b) ? 'found' : near.has(b) ? '' : 'faded');
    const problems = problemsOf(graph.boxes);
    viewport.resize(plan);
    if (drawnFilter !== `${ns} ${q}`) viewport.fit();
    drawnFilter = `${ns} ${q}`;
    viewport.element.classList.toggle('compact', !detailed);
    patch(viewport.content,
      svg('g', plan.frames.map((f) => drawFrame(f, problems.find((b) => b.namespace === f.namespace)?.health.level))),
      svg('g', graph.edges.map((e) => drawEdge(e, plan,
        { label, silence, faded: !found.has(e.from) && !found.has(e.to) }))),
      svg('g', graph.boxes.map((b) => drawBox(b, plan.boxes.get(b.id), { style, silence, emphasis: emphasis(b) }))),
      svg('g', !detailed && problems.map((b) => drawMark(b, plan.boxes.get(b.id)))));
    return found.size;
  }

  function draw(root) {
    if (!toolbar.isConnected) root.replaceChildren(toolbar, h('div.stage', viewport.element, overlay), controls);
    whole.everyMs = narrow() ? 15000 : isLarge() ? 3000 : 1000;
    const from = [whole.data, part.data, older.data, targets.data, catalog.data, reported.data, olderProblems.data,
      location.hash, root.clientWidth, root.clientHeight];
    if (from.every((value, i) => value === drawnFrom[i])) return;
    drawnFrom = from;

    const { ns, q } = route.params;
    const index = problemIndex(reported.data, olderProblems.data);
    const mesh = whole.data && targets.data && reported.data && topology.build(rows(), index);
    const home = ns ?? mainNamespace(mesh?.boxes ?? []);
    for (const b of mesh?.boxes ?? []) {
      b.title = b.namespace === home || b.isNode || b.kind === 'provider' ? b.name : `${b.name}.${b.namespace}`;
    }
    patch(toolbar,
      h('div.headline', mesh && headline(mesh.boxes.filter((b) => !ns || b.namespace === ns), index)),
      searchBox('Find a service'), namespaceChoice());
    const { graph, note } = mesh ? select(mesh) : {};
    const hasBoxes = graph?.boxes.length > 0;
    const visible = hasBoxes && 'dagre' in window;
    const button = (text, label, onclick) => h('button', { 'aria-label': label, onclick }, text);
    viewport.element.classList.toggle('hidden', !visible);
    if (!mesh) patch(overlay, loading());
    else if (!graph) patch(overlay, namespaceTiles(mesh.boxes));
    else if (!hasBoxes) patch(overlay, nothingToShow());
    else patch(overlay, !visible && leftOut('graph', 'dagre'));
    const found = visible ? drawCanvas(graph) : patch(viewport.content);
    patch(controls, visible && legend(styleFor(graph.boxes).labels),
      h('span.note', q && found === 0 ? `No service matches “${q}”.` : note),
      visible && h('div.group',
        button('−', 'Zoom out', () => viewport.zoom(1 / 1.3)),
        button('+', 'Zoom in', () => viewport.zoom(1.3)),
        button('Fit', 'Fit the graph to the window', () => viewport.fit())));
  }

  return { draw, command: () => command('edges', route.params.ns && ['-n', route.params.ns], periodOptions()) };
}

// Names need no namespace if the mesh has only one.
function mainNamespace(boxes) {
  const all = new Set(boxes.map((b) => b.namespace));
  return all.size === 1 ? [...all][0] : 'default';
}

function nothingToShow() {
  const { ns, q } = route.params;
  if (services().size === 0) {
    return empty('The mesh has no services yet', 'Add one under ', h('code', 'services'),
      ' in the configuration of a node, or with ', h('code', 'gossamer register'), '.');
  }
  return empty(q ? `No service matches “${q}”` : `The namespace ${ns} has no services`,
    h('a', { href: link(['graph']) }, 'Clear the filters'));
}
