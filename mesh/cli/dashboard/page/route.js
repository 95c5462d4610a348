// The URL holds the view, its filters and the period: #/service/NS/NAME?since=&until=

import { rfc3339 } from './format.js';

export const route = { path: [], params: {} };

const SHARED = ['since', 'until', 'range']; // links to other views keep these

export const NO_PERIOD = { since: null, until: null };

function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

export function readRoute() {
  const [path, query] = location.hash.replace(/^#\/?/, '').split(/\?(.*)/s);
  route.path = (path || 'graph').split('/').map(decode);
  route.params = Object.fromEntries(new URLSearchParams(query));
}

export function withQuery(path, params = {}) {
  const query = Object.entries(params)
    .filter(([, value]) => value)
    .map(([name, value]) => `${name}=${encodeURIComponent(value).replaceAll('%2C', ',')}`);
  return query.length > 0 ? `${path}?${query.join('&')}` : path;
}

export function link(path, params = {}) {
  const shared = Object.fromEntries(SHARED.map((name) => [name, route.params[name]]));
  return withQuery(`#/${path.map(encodeURIComponent).join('/')}`, { ...shared, ...params });
}

export const serviceLink = (s) => link(['service', s.namespace, s.service]);

// A link to this view with other parameters.
export const here = (params) => link(route.path, { ...route.params, ...params });

// Changes parameters without a new entry in the browser's history.
export function setParams(params) {
  history.replaceState(null, '', here(params));
  dispatchEvent(new HashChangeEvent('hashchange'));
}

// The selected period in seconds since 1970, or null if the page is live.
export function period() {
  const [since, until] = [Number(route.params.since), Number(route.params.until)];
  return since > 0 && until > since && until < 1e11 ? { since, until } : null;
}

export function periodOptions() {
  const p = period();
  return p ? ['--since', rfc3339(p.since), '--until', rfc3339(p.until)] : [];
}
