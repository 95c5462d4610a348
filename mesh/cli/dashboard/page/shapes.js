// Measures and draws the boxes and edges of the graph.

import { cssValue, svg } from './dom.js';
import { latency, percent, rate } from './format.js';
import { here, period, serviceLink } from './route.js';
import { failedShare, healthOf, isTrouble, limitedShare, services, success, unserved, unservedText } from './traffic.js';
import { glyph } from './widgets.js';

const PAD = 12;
const LINE = 28;
const FONT = { name: '600 13px', compact: '500 19px', small: '600 11px' }; // as in style.css

// A graph uses the first style that allows its number of boxes. `head` is the height of a box
// without its versions. `gap` is the space between boxes in a column, and `stride` that between columns.
const STYLES = [
  { most: 12, head: 50, gap: 52, stride: 48, labels: true, subtitles: true },
  { most: 40, head: 33, gap: 8, stride: 110, labels: true },
  { most: Infinity, head: 32, gap: 8, stride: 52 },
];

export const styleFor = (boxes) => STYLES.find((style) => boxes.length <= style.most);

const ruler = document.createElement('canvas').getContext('2d');
const widths = new Map();

function textWidth(text, font) {
  const key = `${font} ${text}`;
  if (!widths.has(key)) {
    ruler.font = `${font} ${cssValue('--sans')}`;
    ruler.textRendering = 'geometricPrecision';
    widths.set(key, Math.ceil(ruler.measureText(text).width));
  }
  return widths.get(key);
}

// Sizes depend on names and on the widest possible figures, never on the current ones.
export function labelSize() {
  return { width: textWidth('99.99% · 88.8 ms', FONT.small) + 2, height: 34 };
}

export function measure(box, style) {
  if (!style.labels) return { width: textWidth(box.title, FONT.compact) + 2 * PAD, height: style.head };
  const lines = box.versions.map((v) => textWidth(`${v.name}  100%  88.8% refused`, FONT.small) + 8);
  if (box.loop) lines.push(textWidth('calls itself  88.8k conn/s', FONT.small));
  const below = !style.subtitles ? '' : box.kind === 'caller' ? 'workload' : '88.8% cancelled';
  const width = Math.max(textWidth(box.title, FONT.name) + 18, textWidth(below, FONT.small) + 18, ...lines);
  return { width: width + 2 * PAD, height: style.head + (lines.length ? lines.length * LINE + 9 : 0) };
}

const text = (x, y, className, content) => svg('text', { x, y, class: className }, content);

// The problem of the box as a whole. A problem of one version is on the line of that version.
function troubleOf(box) {
  const own = healthOf(box.row);
  if (isTrouble(own)) return own.text;
  if (!isTrouble(box.health)) return null;
  const { ejected, healthy, endpoints } = (!period() && services().get(box.id)) || {};
  if (healthy < endpoints) return healthy === 0 ? 'down' : ejected > 0 ? `${ejected} ejected` : 'partly down';
  return box.versions.some((v) => isTrouble(healthOf(v.row))) ? null : box.health.level;
}

function subtitle(box, silence) {
  if (box.kind === 'caller') return box.isNode ? 'node' : 'workload';
  if (box.kind === 'provider') return 'provider';
  if (box.row) return rate(box.row.rps, box.protocol);
  return box.isCalling && silence === 'idle' ? 'no callers' : silence;
}

function versionLine(box, { name, row }, y, silence) {
  const health = healthOf(row);
  const share = row?.requests && box.row?.requests ? Math.min(row.requests / box.row.requests, 1) : 0;
  const bar = { x: PAD, y: y + 5, height: 3, rx: 1.5 };
  return svg('g.version', { class: health.level, 'data-version': name },
    svg('rect.whole', { ...bar, width: box.width - 2 * PAD }),
    svg('rect.share', { ...bar, width: (box.width - 2 * PAD) * share }),
    svg('text', { x: PAD, y }, svg('tspan.strong', name),
      row && svg('tspan', { dx: 6 }, `${Math.round(share * 100)}%`)),
    text(box.width - PAD, y, 'end result', !row ? silence : health.text ?? `${success(row)} ok`));
}

// `silence` is the word for a box or an edge without requests. `emphasis` is a class for a search.
export function drawBox(box, { x, y }, { style, silence, emphasis }) {
  const level = box.kind === 'caller' ? 'plain' : box.health.level;
  const indent = box.kind === 'caller' ? PAD : PAD + 18;
  const summary = [box.kind === 'provider' ? box.name : box.id, box.health.text,
    box.row && rate(box.row.rps, box.protocol)].filter(Boolean).join(', ');
  return svg(box.service ? 'a.box' : 'g.box', {
    class: `${box.kind} ${level} ${emphasis}`, href: box.service && serviceLink(box),
    transform: `translate(${x} ${y})`, 'data-key': box.id, 'aria-label': summary,
  },
  svg('title', summary),
  svg('rect.outline', { width: box.width, height: box.height, rx: 8 }),
  !style.labels ? text(PAD, 22.5, 'name', box.title) : [
    box.kind !== 'caller' && glyph(level, PAD, 11),
    text(indent, 21.5, 'name', box.title),
    style.subtitles && text(indent, 38, troubleOf(box) && 'trouble', troubleOf(box) ?? subtitle(box, silence)),
    box.loop && svg('g.loop', text(PAD, box.height - 14, 'strong', 'calls itself'),
      text(box.width - PAD, box.height - 14, 'end', edgeFigures(box.loop, silence)[0])),
    box.height > style.head && svg('path.rule', { d: `M1 ${style.head}H${box.width - 1}` }),
    box.versions.map((version, i) => versionLine(box, version, style.head + 19 + i * LINE, silence)),
  ]);
}

// The points of an edge, from the side of one box to the side of the other.
function course(edge, places, planned, label) {
  const [from, to] = [edge.from, edge.to].map((box) => places.get(box.id));
  const forward = from.x + from.width / 2 <= to.x + to.width / 2;
  const step = forward ? 1 : -1;
  const middle = (planned?.points ?? []).flatMap((p) => (label && p.x === planned.label.x
    ? [{ x: p.x - (step * label.width) / 2, y: p.y }, { x: p.x + (step * label.width) / 2, y: p.y }] : [p]));
  const side = (box, right, towards) => {
    const centre = box.y + box.height / 2;
    const reach = box.height / 2 - 10; // edges spread over the side, in the order in which they arrive
    return { x: box.x + (right ? box.width : 0), y: centre + reach * Math.tanh((towards.y - centre) / 120) };
  };
  return [side(from, forward, middle[0] ?? to), ...middle, side(to, !forward, middle.at(-1) ?? from)];
}

function curve(points) {
  return points.map((p, i) => {
    if (i === 0) return `M${p.x} ${p.y}`;
    const x = (points[i - 1].x + p.x) / 2;
    return `C${x} ${points[i - 1].y} ${x} ${p.y} ${p.x} ${p.y}`;
  }).join('');
}

function edgeFigures({ row, health, protocol }, silence) {
  if (!row) return [silence];
  if (!row.requests) return [`${row.open_connections || row.active} open`];
  // The success rate would not show a 429 or a retry, nor that the trouble is no failure of the service.
  const isHidden = health.text && (failedShare(row) <= limitedShare(row) || unserved(row)[0][0] !== 'failed');
  return [rate(row.rps, protocol), isHidden ? health.text : `${success(row)} · ${latency(row.p95_ms)}`];
}

export function drawEdge(edge, plan, { label, silence, faded }) {
  const planned = plan.edges.get(edge.id);
  const points = course(edge, plan.boxes, planned, label);
  const tip = points.at(-1);
  const back = Math.sign(points.at(-2).x - tip.x) * 7;
  const [first, second] = edgeFigures(edge, silence);
  const shares = unservedText(edge.row);
  const summary = [first,
    edge.row?.requests && `${shares.join(', ') || '0% failed'}, p95 ${latency(edge.row.p95_ms)}`,
    edge.row?.quiet && `in the last ${edge.row.quiet}`, edge.row?.secured && 'encrypted or within one node',
    second === edge.health.text && !shares.includes(second) && second].filter(Boolean).join(', ');
  return svg('a.edge', {
    class: `${edge.health.level}${faded ? ' faded' : ''}${planned ? '' : ' across'}`, href: serviceLink(edge.to),
    tabindex: -1, 'data-key': edge.id,
  },
  svg('title', `${edge.from.title} to ${edge.to.title}: ${summary}`),
  svg('path.line', { d: curve([...points.slice(0, -1), { x: tip.x + back, y: tip.y }]) }),
  svg('path.arrow', { d: `M${tip.x} ${tip.y}l${back} -4v8z` }),
  label && planned && edgeLabel(edge, planned.label, label, first, second));
}

function edgeLabel(edge, { x, y }, size, first, second) {
  const mark = isTrouble(edge.health) && edge.health.level;
  const icons = [mark, edge.row?.secured && 'lock'].filter(Boolean);
  const left = -(textWidth(first, FONT.small) + icons.length * 15) / 2;
  const top = mark ? -3 : -5; // the line runs between the texts, or behind the plate of a problem
  return svg('g.label', { transform: `translate(${x} ${y})` },
    svg('rect', { x: -size.width / 2 - 3, y: -size.height / 2, width: size.width + 6, height: size.height, rx: 6 }),
    icons.map((name, i) => glyph(name, left + i * 15, top - 10)),
    text(left + icons.length * 15, top, 'strong', first),
    second && text(0, mark ? 11 : 13, 'middle', second));
}

export function drawFrame({ namespace, x, y, width, height }, level) {
  return svg('a.frame', { class: level, href: here({ ns: namespace }), 'data-key': `frame ${namespace}` },
    svg('title', `Show only the namespace ${namespace}`),
    svg('rect', { x, y, width, height, rx: 16 }), text(x + 24, y + 42, null, namespace));
}

// Marks a box in a compact graph. The mark keeps its size on the screen.
export function drawMark(box, { x, y }) {
  return svg('g', { transform: `translate(${x} ${y + box.height / 2})` },
    svg('g.mark', svg('circle', { cx: -7.5, r: 8.5 }), glyph(box.health.level, -13.5, -6.5)));
}
