// Requests to the node, and feeds that repeat them.

import { period, withQuery } from './route.js';

const TIMEOUT_MS = 15000;
const REST_FACTOR = 3; // a feed rests this many times as long as its request took
const PAST_MS = 15000; // the interval for a period that has ended
const LATE_MS = 5000; // data is stale if its update is this late

let token = '';
let clockOffset = 0;

// Moves the token from the URL to localStorage, which other ports cannot read. Another token means
// another `gossamer dashboard`, whose options and version may differ, so the page is loaded again.
export function takeToken() {
  const previous = token;
  const given = location.hash.match(/^#token=(\w+)$/)?.[1];
  if (given) {
    localStorage.setItem('token', given);
    history.replaceState(null, '', '#/graph');
  }
  token = localStorage.getItem('token') ?? '';
  if (previous && token && token !== previous) location.reload();
  return token !== '';
}

// The time of the node. The browser may run on another machine.
export const now = () => Date.now() / 1000 + clockOffset;

export function setNow(time) {
  const offset = time - Date.now() / 1000;
  clockOffset = Math.abs(offset) > 15 ? offset : 0; // `time` may be rounded to a step
}

export const api = (path, params) => withQuery(`/api/v1/${path}`, params);

export async function request(url, method = 'GET', body = undefined) {
  let response;
  try {
    response = await fetch(url, {
      method,
      headers: { Authorization: `Bearer ${token}`, ...body && { 'Content-Type': 'application/json' } },
      body: body && JSON.stringify(body),
      cache: 'no-store',
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
  } catch (error) {
    throw new Error(error.name === 'TimeoutError'
      ? 'the node does not respond' : 'the command gossamer dashboard cannot be reached');
  }
  const result = await response.json().catch(() => null);
  if (response.ok && result) return result;
  const problems = (result?.errors ?? []).map((e) => [e.message, e.hint].filter(Boolean).join('; '));
  const message = problems.join('. ') || `the response is invalid (status ${response.status})`;
  throw Object.assign(new Error(message), { status: response.status });
}

// Is it certain that a request with this error has changed nothing? The node may have got it even if no
// response came, and status 500 can mean that a change is in use, but not saved.
export const isRefusal = ({ status }) => (status >= 400 && status < 500) || status === 503 || status === 507;

export const feeds = new Set();
export const redraw = () => dispatchEvent(new Event('redraw'));

// Polls source(), which returns a URL, an array of URLs, or nothing. A feed has one request in
// flight at most, slows down if the mesh responds slowly, and pauses in a hidden tab.
export class Feed {
  data = null; // the last response; after a change of the URL, the previous one stays until then
  error = null;
  received = 0; // the time of `data`
  #wanted = '';
  #loaded = '';
  #started = 0;
  #ended = 0;
  #busy = false;

  constructor(everyMs, source, onData = () => {}) {
    Object.assign(this, { everyMs, source, onData });
    feeds.add(this);
  }

  // True if `data` belongs to the current URL.
  get current() {
    return this.#loaded === JSON.stringify(this.source());
  }

  get late() {
    return this.#busy && this.data !== null && performance.now() > this.#started + LATE_MS;
  }

  get #rest() {
    const isPast = this.#wanted.includes('until=') && period()?.until < this.received - 20;
    const interval = this.error ? Math.min(this.everyMs, 2000) : isPast ? Math.max(this.everyMs, PAST_MS) : this.everyMs;
    return Math.max(interval, this.error ? 0 : REST_FACTOR * (this.#ended - this.#started));
  }

  refresh() {
    this.#wanted = '';
    return this.tick();
  }

  async tick() {
    const urls = this.source();
    if (!urls) this.error = null;
    if (!urls || this.#busy || document.hidden) return;
    if (JSON.stringify(urls) === this.#wanted && performance.now() < this.#ended + this.#rest) return;
    this.#wanted = JSON.stringify(urls);
    this.#started = performance.now();
    this.#busy = true;
    try {
      this.data = await (Array.isArray(urls) ? Promise.all(urls.map((u) => request(u))) : request(urls));
      this.#loaded = JSON.stringify(urls);
      this.error = null;
      this.received = now();
      this.onData(this.data);
    } catch (error) {
      this.error = error;
    }
    this.#ended = performance.now();
    this.#busy = false;
    redraw();
  }
}

// The feeds that all views share.
export const members = new Feed(800, () => api('members'));
export const catalog = new Feed(2000, () => api('services'));
export const settings = new Feed(Infinity, () => '/dashboard.json');
