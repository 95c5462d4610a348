// Zooms and pans the graph, with the wheel, the pointer and the keyboard.

import { svg } from './dom.js';

const HELP = 'Graph. Arrow keys move it, + and - zoom, 0 fits it.';
const MARGIN = 24;
const SCALE = { min: 0.05, fit: 1.15, max: 2.5 };
const DRAG_PX = 4; // a shorter move is a click

export class Viewport {
  content = svg('g');
  element = svg('svg.canvas', { tabindex: 0, role: 'group', 'aria-label': HELP }, this.content);
  #scale = 1;
  #x = 0;
  #y = 0;
  #size = { width: 1, height: 1 };
  #moved = false; // by the user; until then the graph is fitted to the window

  constructor() {
    this.element.addEventListener('wheel', (e) => this.#onWheel(e), { passive: false });
    this.element.addEventListener('pointerdown', (e) => this.#onPointerDown(e));
    this.element.addEventListener('keydown', (e) => this.#onKey(e));
    this.element.addEventListener('focusin', (e) => this.#reveal(e.target));
    this.element.addEventListener('dragstart', (e) => e.preventDefault());
  }

  get #window() {
    return this.element.getBoundingClientRect();
  }

  #set(x, y, scale) {
    [this.#x, this.#y, this.#scale] = [x, y, scale];
    this.content.setAttribute('transform', `translate(${x} ${y}) scale(${scale})`);
    this.element.style.setProperty('--unzoom', 1.15 / Math.min(scale, 1)); // for marks that keep their size
  }

  fit() {
    const { width, height } = this.#size;
    const w = this.#window;
    const fitting = Math.min((w.width - 2 * MARGIN) / width, (w.height - 2 * MARGIN) / height, SCALE.fit);
    const scale = Math.max(fitting, SCALE.min);
    this.#moved = false;
    this.#set((w.width - width * scale) / 2, (w.height - height * scale) / 2, scale);
  }

  // Sets the size of the graph.
  resize(size) {
    this.#size = size;
    if (!this.#moved) this.fit();
  }

  pan(dx, dy) {
    this.#moved = true;
    this.#set(this.#x + dx, this.#y + dy, this.#scale);
  }

  zoom(factor, x = this.#window.width / 2, y = this.#window.height / 2) {
    const scale = Math.min(Math.max(this.#scale * factor, SCALE.min), SCALE.max);
    const ratio = scale / this.#scale;
    this.#moved = true;
    this.#set(x - (x - this.#x) * ratio, y - (y - this.#y) * ratio, scale);
  }

  #onWheel(event) {
    const pixels = event.deltaY * (event.deltaMode === WheelEvent.DOM_DELTA_PIXEL ? 1 : 30);
    event.preventDefault();
    this.zoom(Math.exp(-pixels / 500), event.clientX - this.#window.left, event.clientY - this.#window.top);
  }

  #onPointerDown(start) {
    if (start.button !== 0) return;
    const drag = new AbortController();
    let last = start;
    addEventListener('pointermove', (event) => {
      const [dx, dy] = [event.clientX - last.clientX, event.clientY - last.clientY];
      if (last === start && Math.hypot(dx, dy) < DRAG_PX) return;
      this.element.setPointerCapture(event.pointerId); // the link under the pointer then gets no click
      this.pan(dx, dy);
      last = event;
    }, { signal: drag.signal });
    for (const type of ['pointerup', 'pointercancel']) {
      addEventListener(type, () => drag.abort(), { signal: drag.signal });
    }
  }

  #onKey(event) {
    const action = {
      ArrowLeft: () => this.pan(60, 0),
      ArrowRight: () => this.pan(-60, 0),
      ArrowUp: () => this.pan(0, 60),
      ArrowDown: () => this.pan(0, -60),
      '+': () => this.zoom(1.3),
      '=': () => this.zoom(1.3),
      '-': () => this.zoom(1 / 1.3),
      0: () => this.fit(),
    }[event.key];
    if (!action || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    action();
  }

  // Moves a box that has the keyboard's focus into the window.
  #reveal(target) {
    if (target === this.element || !target.matches(':focus-visible')) return;
    const [box, w] = [target.getBoundingClientRect(), this.#window];
    if (box.left >= w.left && box.right <= w.right && box.top >= w.top && box.bottom <= w.bottom) return;
    this.pan((w.left + w.right - box.left - box.right) / 2, (w.top + w.bottom - box.top - box.bottom) / 2);
  }
}
