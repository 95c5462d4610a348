// Turns services and rows of the history into the boxes and edges of the graph.

import { now } from './api.js';
import { byText, callerService, groupBy, healthOf, idOf, providerName, serviceHealth, services, sum,
  sumBy } from './traffic.js';

const REMEMBER_S = 900; // an edge or a version without requests stays this long, so nothing moves

const byId = byText((item) => item.id);

// The lines in the box of a service: its versions if it has several, and the sites that have served it.
// Rows have a site only in a mesh with several. After `split` by site, the versions are the sites.
function lines(versions, bySite, total) {
  const named = [...versions].filter(([name]) => !bySite.has(name)).map(([name, row]) => ({ name, row }));
  const sites = [...bySite.keys()].filter(Boolean).sort(byText(String));
  return [...versions.size > 1 ? named : [], ...sites.map((s) => ({ name: `site ${s}`, row: total(bySite.get(s)) }))];
}

// A box is { id, kind, name, namespace, service, row, health, versions: [{ name, row }] }.
// Its kind is service, caller (a workload or node that is no service) or provider.
// If it calls itself, that edge is its `loop`.
// An edge is { id, from, to, row, health, protocol }. `row` is null without requests in the period.
export class Topology {
  #seen = new Map();

  // Returns the rows, followed by those of earlier calls that are now absent, marked as `past`.
  #remember(kind, rows, keyOf) {
    if (!this.#seen.has(kind)) this.#seen.set(kind, new Map());
    const seen = this.#seen.get(kind);
    const time = now();
    for (const row of rows) seen.set(`${idOf(row)} ${keyOf(row)}`, { row, time });
    for (const [key, entry] of seen) if (entry.time < time - REMEMBER_S) seen.delete(key);
    return [...rows, ...[...seen.values()].filter((e) => e.time < time).map((e) => ({ ...e.row, past: true }))];
  }

  // `targets` are endpoints of the services that have providers. They add the providers without requests.
  build({ callers, versions, providers, targets }, problems) {
    const boxes = new Map();
    const edges = [];
    const present = (rows = []) => sum(rows.filter((row) => !row.past));
    const add = (box) => {
      if (!boxes.has(box.id)) boxes.set(box.id, { versions: [], row: null, health: { level: 'idle' }, ...box });
      return boxes.get(box.id);
    };
    const addService = (s) => add({
      id: idOf(s), kind: 'service', name: s.service, namespace: s.namespace, service: s.service,
      protocol: services().get(idOf(s))?.protocol,
    });
    const connect = (from, to, rows) => {
      const row = present(rows);
      from.isCalling ||= row !== null;
      const edge = { id: `${from.id} > ${to.id}`, from, to, row, health: healthOf(row), protocol: to.protocol };
      if (from === to) from.loop = edge;
      else edges.push(edge);
    };
    const callerBox = (row) => {
      const service = callerService(row.caller);
      if (service) return addService(service);
      const [namespace, name = namespace] = row.caller.split('/');
      const isNode = namespace === 'node';
      return add({ id: row.caller, kind: 'caller', name, isNode, namespace: isNode ? row.namespace : namespace });
    };

    for (const service of services().values()) addService(service);
    const calls = this.#remember('callers', callers, (row) => row.caller);
    calls.forEach(addService);
    for (const rows of groupBy(calls, (row) => `${callerBox(row).id} ${idOf(row)}`).values()) {
      connect(callerBox(rows[0]), addService(rows[0]), rows);
    }

    const totals = sumBy(callers, idOf);
    const versionRows = groupBy(this.#remember('versions', versions, (row) => `${row.version} ${row.site}`), idOf);
    for (const box of boxes.values()) {
      if (box.kind !== 'service') continue;
      const service = services().get(box.id);
      const byVersion = groupBy(versionRows.get(box.id) ?? [], (row) => row.version);
      const names = [...new Set([...service?.subsets ?? [], ...byVersion.keys()])].filter(Boolean);
      const rows = new Map(names.sort(byText(String)).map((name) => [name, present(byVersion.get(name))]));
      box.row = totals.get(box.id) ?? null;
      box.versions = lines(rows, groupBy(versionRows.get(box.id) ?? [], (row) => row.site), present);
      box.health = serviceHealth(problems.find(box.id), box.row, rows);
      if (box.health.level === 'idle' && box.isCalling) box.health = { level: 'ok' };
    }

    const attempts = [...this.#remember('providers', providers, (row) => row.provider),
      ...targets.map((e) => ({ ...e, provider: e.name ?? e.address, past: true }))];
    for (const [id, rows] of groupBy(attempts, (row) => `${idOf(row)}/${providerName(row)}`)) {
      const { namespace, service } = rows[0];
      const row = present(rows);
      const name = providerName(rows[0]);
      const box = add({ id, kind: 'provider', name, namespace, service, row, health: healthOf(row) });
      connect(addService(rows[0]), box, rows);
    }
    return { boxes: [...boxes.values()].sort(byId), edges: edges.sort(byId) };
  }
}

// The boxes that `wanted` accepts, their edges, and the boxes at the other ends of those.
export function neighbourhood({ boxes, edges }, wanted) {
  const kept = edges.filter((e) => wanted(e.from) || wanted(e.to));
  const ends = new Set(kept.flatMap((e) => [e.from, e.to]));
  return { boxes: boxes.filter((b) => wanted(b) || ends.has(b)), edges: kept };
}
