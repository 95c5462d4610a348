// Places the graph. dagre arranges each connected part, and the parts are packed in rows.
// A part is arranged again only if its boxes or edges change, so the picture stays still.

import { groupBy } from './traffic.js';

const GAP = 28;
const FRAME = { side: 24, top: 64, gap: 36 }; // around the boxes of a namespace

// A block is { width, height, boxes, edges, frames }. The last three are arrays with positions.
function emptyBlock() {
  return { width: 0, height: 0, boxes: [], edges: [], frames: [] };
}

function insert(block, part, x, y) {
  const move = (p) => p && { ...p, x: p.x + x, y: p.y + y };
  block.boxes.push(...part.boxes.map(move));
  block.frames.push(...part.frames.map(move));
  block.edges.push(...part.edges.map((e) => ({ id: e.id, label: move(e.label), points: e.points.map(move) })));
  block.width = Math.max(block.width, x + part.width);
  block.height = Math.max(block.height, y + part.height);
}

// Tries several row lengths, and keeps the one that fills a window of this aspect ratio best.
function pack(parts, aspect, gap) {
  const widest = Math.max(0, ...parts.map((p) => p.width));
  const area = parts.reduce((sum, p) => sum + (p.width + gap) * (p.height + gap), 0);
  const candidates = [0.8, 0.9, 1, 1.1, 1.25, 1.4, 1.6].map((factor) => {
    const limit = Math.max(widest, factor * Math.sqrt(area * aspect));
    let [x, y, width, height] = [0, 0, 0, 0];
    const places = parts.map((part) => {
      if (x > 0 && x + part.width > limit) [x, y] = [0, height + gap];
      const place = [x, y];
      width = Math.max(width, x + part.width);
      height = Math.max(height, y + part.height);
      x += part.width + gap;
      return place;
    });
    return { places, size: Math.max(width, height * aspect) };
  });
  const best = candidates.reduce((a, b) => (b.size < a.size ? b : a));
  const block = emptyBlock();
  parts.forEach((part, i) => insert(block, part, ...best.places[i]));
  return block;
}

function connectedParts(boxes, edges) {
  const leader = new Map(boxes.map((b) => [b, b]));
  const find = (box) => {
    while (leader.get(box) !== box) box = leader.get(box);
    return box;
  };
  for (const e of edges) leader.set(find(e.to), find(e.from));
  const edgesOf = groupBy(edges, (e) => find(e.from));
  return [...groupBy(boxes, find)].map(([first, all]) => ({ boxes: all, edges: edgesOf.get(first) ?? [] }));
}

function arrange({ boxes, edges }, { label, gap, stride }) {
  if (edges.length === 0) {
    const [{ id, width, height }] = boxes;
    return { ...emptyBlock(), width, height, boxes: [{ id, x: 0, y: 0, width, height }] };
  }
  const graph = new dagre.graphlib.Graph();
  const ranker = boxes.length > 80 ? 'tight-tree' : 'network-simplex'; // the second is better, but slow
  graph.setGraph({ rankdir: 'LR', nodesep: gap, edgesep: label ? 6 : 2, ranksep: stride, ranker });
  for (const b of boxes) graph.setNode(b.id, { width: b.width, height: b.height });
  for (const e of edges) graph.setEdge(e.from.id, e.to.id, { ...label, labelpos: 'c' });
  dagre.layout(graph);
  const columns = groupBy(boxes, (b) => graph.node(b.id).x);
  const placeOf = ({ id, height }) => {
    const { x, y } = graph.node(id);
    const width = Math.max(...columns.get(x).map((b) => b.width)); // the sides of a column are flush
    return { id, x: x - width / 2, y: y - height / 2, width, height };
  };
  return {
    width: graph.graph().width,
    height: graph.graph().height,
    frames: [],
    boxes: boxes.map(placeOf),
    edges: edges.map((e) => {
      const { x, y, points } = graph.edge(e.from.id, e.to.id);
      return { id: e.id, label: label && { x, y }, points: points.slice(1, -1) };
    }),
  };
}

export class Layout {
  #parts = new Map();

  // Boxes need a width and a height. options:
  //   label        the { width, height } to reserve on each edge, or null
  //   gap, stride  the space within a column, and between columns
  //   byNamespace  put each namespace in a frame; edges between frames get no route
  //   aspect       of the window
  // Returns { width, height, frames, boxes: Map(id, rectangle), edges: Map(id, { label, points }) }.
  place({ boxes, edges }, { label, gap, stride, byNamespace, aspect }) {
    const previous = this.#parts;
    this.#parts = new Map();
    const cached = (part) => {
      const sizes = part.boxes.map((b) => [b.id, b.width, b.height]);
      const key = JSON.stringify([label, gap, sizes, part.edges.map((e) => e.id)]);
      this.#parts.set(key, previous.get(key) ?? arrange(part, { label, gap, stride }));
      return this.#parts.get(key);
    };
    const placeGroup = (group, inner, shape) => {
      const parts = connectedParts(group, inner).sort((a, b) => b.boxes.length - a.boxes.length);
      return pack(parts.map(cached), shape, label ? GAP : GAP / 2);
    };
    const framed = ([namespace, group]) => {
      const inner = edges.filter((e) => e.from.namespace === namespace && e.to.namespace === namespace);
      const block = emptyBlock();
      insert(block, placeGroup(group, inner, 1.5), FRAME.side, FRAME.top);
      block.width = Math.max(block.width, 22 * namespace.length) + FRAME.side;
      block.height += FRAME.side;
      block.frames.push({ namespace, x: 0, y: 0, width: block.width, height: block.height });
      return block;
    };
    const all = byNamespace
      ? pack([...groupBy(boxes, (b) => b.namespace)].map(framed), aspect, FRAME.gap)
      : placeGroup(boxes, edges, aspect);
    const index = (items) => new Map(items.map((item) => [item.id, item]));
    return { ...all, boxes: index(all.boxes), edges: index(all.edges) };
  }
}
