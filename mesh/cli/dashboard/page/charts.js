// Charts with Chart.js. Line charts mark events and the selected period, and a click selects a period.

import { cssValue, h } from './dom.js';
import { clock, minute } from './format.js';
import { period, setParams } from './route.js';

const COLOURS = 6; // --series-0 and so on in style.css
const DASHES = [[], [6, 3], [2, 3]]; // lines also differ without colour
const TICK_STEPS = [60, 120, 300, 600, 1200, 3600, 7200, 21600];
const MARKS = { // the most important first
  rollback: { shape: '▼', colour: '--failing', name: 'rollback' },
  rollout: { shape: '▲', colour: '--accent', name: 'rollout' },
  policy: { shape: '◆', colour: '--muted', name: 'policy change' },
  ejection: { shape: '✕', colour: '--failing', name: 'ejection' },
};

function swatch(index) {
  const style = ['solid', 'dashed', 'dotted'][index % DASHES.length];
  return h('i.swatch', { style: `border-top: 2px ${style} var(--series-${index % COLOURS})` });
}

export function chartLegend(names) {
  return h('span.legend',
    names.map((name, i) => h('span', swatch(i), name)),
    Object.values(MARKS).map((m) => h('span', `${m.shape} ${m.name}`)));
}

const annotations = {
  id: 'annotations',
  beforeDatasetsDraw({ ctx, chartArea: area, scales: { x }, marks = [] }) {
    const pixel = (time) => Math.min(Math.max(x.getPixelForValue(time), area.left), area.right);
    const selected = period();
    ctx.save();
    if (selected) {
      ctx.fillStyle = cssValue('--accent-soft');
      ctx.fillRect(pixel(selected.since), area.top, pixel(selected.until) - pixel(selected.since), area.height);
    }
    ctx.font = `10px ${cssValue('--sans')}`;
    ctx.textAlign = 'center';
    const taken = []; // a shape is left out if it would cover another one
    for (const { time, kind } of Object.keys(MARKS).flatMap((k) => marks.filter((m) => m.kind === k && m.time >= x.min))) {
      ctx.fillStyle = cssValue(MARKS[kind].colour);
      ctx.globalAlpha = 0.35;
      ctx.fillRect(Math.round(pixel(time)), area.top, 1, area.height);
      ctx.globalAlpha = 1;
      if (taken.some((other) => Math.abs(pixel(time) - other) < 10)) continue;
      ctx.fillText(MARKS[kind].shape, pixel(time), area.top - 3);
      taken.push(pixel(time));
    }
    ctx.restore();
  },
};

function timeTicks({ min, max }) {
  const step = TICK_STEPS.find((s) => (max - min) / s <= 5) ?? TICK_STEPS.at(-1);
  const ticks = [];
  for (let value = Math.ceil(min / step) * step; value <= max; value += step) ticks.push({ value });
  return ticks;
}

const tickStyle = () => ({ color: cssValue('--muted'), font: { size: 11, family: cssValue('--sans') }, maxRotation: 0 });

function valueAxis({ format, atLeast, atMost }) {
  return {
    min: 0, suggestedMax: atLeast, max: atMost,
    grid: { color: cssValue('--line'), drawBorder: false, drawTicks: false },
    ticks: { ...tickStyle(), maxTicksLimit: 4, padding: 6, callback: (value) => format(value) },
  };
}

function options({ since, until, step, format, atLeast, atMost }) {
  const onClick = (event, _, chart) => {
    const time = Math.floor(chart.scales.x.getValueForPixel(event.x) / step) * step;
    setParams({ since: time, until: time + step });
  };
  return {
    animation: false,
    maintainAspectRatio: false,
    parsing: false,
    layout: { padding: { top: 14 } },
    interaction: { mode: 'index', intersect: false },
    onClick,
    scales: {
      x: {
        type: 'linear', min: since, max: until, grid: { display: false, borderColor: cssValue('--line') },
        afterBuildTicks: (axis) => { axis.ticks = timeTicks(axis); },
        ticks: { ...tickStyle(), callback: minute },
      },
      y: valueAxis({ format, atLeast, atMost }),
    },
    plugins: {
      legend: { display: false },
      tooltip: {
        filter: (item) => item.raw.y !== null,
        callbacks: {
          title: (items) => (items.length > 0 ? clock(items[0].raw.x) : ''),
          label: (item) => ` ${item.dataset.label}: ${format(item.raw.y)}`,
        },
      },
    },
  };
}

export const hasCharts = 'Chart' in window; // false if gossamer was built without Chart.js

// spec: { series: [{ name, points: [{ x, y }] }], marks: [{ time, kind }], since, until, step,
// format(y), atLeast, atMost }. A y of null is a gap.
export function drawChart(canvas, spec) {
  const chart = Chart.getChart(canvas)
    ?? new Chart(canvas, { type: 'line', options: options(spec), plugins: [annotations] });
  chart.marks = spec.marks;
  chart.options = options(spec);
  chart.data.datasets = spec.series.map(({ name, points }, i) => {
    const colour = cssValue(`--series-${i % COLOURS}`);
    const isAlone = (k) => (points[k - 1]?.y ?? null) === null && (points[k + 1]?.y ?? null) === null;
    return {
      label: name, data: points, borderColor: colour, backgroundColor: colour, borderWidth: 2, clip: 4,
      borderDash: DASHES[i % DASHES.length], pointRadius: points.map((_, k) => (isAlone(k) ? 2 : 0)),
    };
  });
  chart.update();
}

// One bar for each label.
export function drawBars(canvas, { labels, values, format }) {
  const chart = Chart.getChart(canvas) ?? new Chart(canvas, { type: 'bar' });
  chart.options = {
    animation: false,
    maintainAspectRatio: false,
    interaction: { mode: 'index', intersect: false },
    scales: {
      x: { grid: { display: false, borderColor: cssValue('--line') }, ticks: { ...tickStyle(), maxTicksLimit: 8 } },
      y: valueAxis({ format }),
    },
    plugins: { legend: { display: false }, tooltip: { callbacks: { label: (item) => ` ${format(item.raw)}` } } },
  };
  chart.data = { labels, datasets: [{ data: values, backgroundColor: cssValue('--series-0'), maxBarThickness: 48 }] };
  chart.update();
}

// Frees the charts that have left the page, or all of them.
export function destroyCharts({ all = false } = {}) {
  if (!hasCharts) return;
  for (const chart of Object.values(Chart.instances)) if (all || !chart.canvas.isConnected) chart.destroy();
}
