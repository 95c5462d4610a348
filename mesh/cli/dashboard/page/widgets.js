// The parts that several views use.

import { feeds } from './api.js';
import { h, svg } from './dom.js';
import { NONE, count, latency, rate } from './format.js';
import { period, route, setParams } from './route.js';
import { failures, healthOf, isTrouble, namespaces, success } from './traffic.js';

// Paths in a square of 12. Each level of health has its own shape, so none depends on colour.
const ICONS = {
  failing: 'M6 .4 12 11.2H0ZM5.3 4.2v3.5h1.4V4.2ZM5.3 8.6V10h1.4V8.6Z',
  degraded: 'M6 .3 11.7 6 6 11.7.3 6ZM3.5 5.3v1.4h5V5.3Z',
  ok: 'M6 2.5a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7Z',
  idle: 'M6 2.5a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7Zm0 1.2a2.3 2.3 0 1 1 0 4.6 2.3 2.3 0 0 1 0-4.6Z',
  lock: 'M2 5.2h1.2V4a2.8 2.8 0 0 1 5.6 0v1.2H10V11H2Zm2.4 0h3.2V4a1.6 1.6 0 0 0-3.2 0Z',
  theme: 'M6 .5a5.5 5.5 0 1 0 0 11 5.5 5.5 0 0 0 0-11Zm0 1.1a4.4 4.4 0 0 1 0 8.8Z',
};

export function glyph(name, x = 0, y = 0) {
  return svg('path.glyph', { class: `is-${name}`, d: ICONS[name], transform: `translate(${x} ${y})` });
}

export function icon(name) {
  return svg('svg.icon', { viewBox: '0 0 12 12', 'aria-hidden': 'true' }, glyph(name));
}

export function status(level, text) {
  return h('span.status', { class: level }, icon(level), h('span', text));
}

export function healthStatus(health) {
  return status(health.level, health.text ?? (health.level === 'ok' ? 'healthy' : 'idle'));
}

export function empty(title, ...explanation) {
  return h('div.empty', h('strong', title), h('p', explanation));
}

// Stands in for a part whose library was missing when gossamer was built.
export const leftOut = (part, library) => empty(`This build of gossamer has no ${part}`,
  `It was built without ${library}. The other parts of the dashboard work.`);

export const loading = () => h('div.empty', h('p', 'Loading…'));

export function panel(title, options, ...content) {
  return h('section.panel', { class: options.class, 'data-key': title },
    h('header', h('h2', title), options.note && h('span.note', options.note)), content);
}

// An item of a dl.figures.
export const figure = (name, value) => h('div', { 'data-key': name }, h('dt', name), h('dd', value || NONE));

// For a view that polls rarely.
export function refreshButton() {
  return h('button', { onclick: () => { for (const feed of feeds) feed.refresh(); } }, 'Refresh');
}

// columns: [{ title, cell(item), number, optional }]. An optional column is left out if it is empty.
// Returns null if there are no items.
export function table(columns, items, attributesOf = () => ({})) {
  if (items.length === 0) return null;
  const shown = columns.filter((c) => c && (!c.optional || items.some((item) => c.cell(item))));
  const align = (column) => ({ class: column.number ? 'number' : column.class });
  return h('div.table', h('table',
    h('thead', h('tr', shown.map((c) => h('th', { scope: 'col', ...align(c) }, c.title)))),
    h('tbody', items.map((item) => h('tr', attributesOf(item),
      shown.map((c) => h('td', align(c), c.cell(item) ?? NONE)))))));
}

// Columns for items that have a `row` of the history, or null there if they had no requests.
export function trafficColumns(protocolOf) {
  const column = (title, text) => ({ title, number: true, cell: (i) => (i.row ? text(i.row, i) : null) });
  return [
    column('Rate', (row, item) => rate(row.rps, protocolOf(item))),
    column('Success', (row) => {
      const health = healthOf(row);
      if (!row.requests) return null;
      return failures(row) > 0 && isTrouble(health) ? status(health.level, success(row)) : success(row);
    }),
    column('p95 latency', (row) => (row.requests ? latency(row.p95_ms) : null)),
  ];
}

export function limitNote(shown, all, noun) {
  return all > shown && h('p.more', `Showing ${shown} of ${count(all, noun)}. Use a filter to see the others.`);
}

export const periodText = () => (period() ? 'in this period' : 'in the last minute');

// ---- controls that change a parameter of the URL ----

export function searchBox(label) {
  return h('input.search', {
    type: 'search', placeholder: label, 'aria-label': label, 'aria-keyshortcuts': '/',
    value: route.params.q ?? '', oninput: (e) => setParams({ q: e.target.value }),
  });
}

export function matchesSearch(...texts) {
  const wanted = (route.params.q ?? '').trim().toLowerCase();
  return texts.some((text) => String(text ?? '').toLowerCase().includes(wanted));
}

// options: [[value, text]]. A value that only the URL has is added.
export function choice(param, label, options) {
  const chosen = route.params[param] ?? '';
  const all = options.some(([value]) => value === chosen) ? options : [...options, [chosen, chosen]];
  return h('select', { 'aria-label': label, onchange: (e) => setParams({ [param]: e.target.value }) },
    all.map(([value, text]) => h('option', { value, selected: value === chosen }, text)));
}

export function namespaceChoice() {
  return choice('ns', 'Namespace', [['', 'All namespaces'], ...namespaces().map((n) => [n, n])]);
}
