// Events of all nodes, as sentences.

import { h } from './dom.js';
import { clock, count, duration } from './format.js';
import { status, table } from './widgets.js';

const SAME_WITHIN_S = 5; // nodes log one event at slightly different times
const HIDDEN = new Set(['record.arrived', 'member.update', 'gossip.address', 'note.arrived']);

const isShown = (e) => !HIDDEN.has(e.event) && e.kind !== 'RolloutDecision';
const rolloutOf = (e) => `The rollout of ${e.service} to ${e.version}`;
const subsetOf = (e) => (e.subset ? `${e.service} subset ${e.subset}` : e.service);
const budgetOf = (e) => `the budget ${e.limit} of ${e.policy}`;
const spenderOf = (e) => e.value || e.caller || 'The mesh';

const KNOWN = new Map(Object.entries({
  'budget.nearly_used': (e) => ['degraded', `${spenderOf(e)} has used 80% of ${budgetOf(e)}`],
  'budget.used_up': (e) => ['failing', `${spenderOf(e)} has used up ${budgetOf(e)}`],
  'budget.many': (e) => ['degraded', `More users are running out of ${budgetOf(e)}`],
  'member.up': (e) => ['ok', `Node ${e.name} is alive`],
  'member.alive': (e) => ['ok', `Node ${e.name} responds again`],
  'member.suspect': (e) => ['degraded', `Node ${e.name} does not respond`],
  'member.down': (e) => ['failing', `Node ${e.name} is dead`],
  'member.left': (e) => ['idle', `Node ${e.name} left the mesh`],
  'member.restarting': (e) => ['idle', `Node ${e.name} stops, restarts or reloads`],
  'member.known': (e) => ['idle', `Node ${e.name} is known as ${e.was}`],
  'member.forgotten': (e) => ['idle', `Node ${e.name} was forgotten`],
  'member.banned': (e) => ['idle', `Node ${e.name} was banned`],
  'member.cloned': (e) => ['degraded', `${e.address} and ${e.clone} have the same node.key; the clone gets a new id`],
  'member.twin': (e) => ['degraded', `Two nodes have the name ${e.name}: ${e.hint}`],
  'member.incompatible': (e) => ['degraded', `Node ${e.name} has the incompatible version ${e.version}: ${e.hint}`],
  'mesh.other': (e) => ['degraded', `The node at ${e.address} has the same key, but belongs to another mesh`],
  'clock.ahead': (e) => ['degraded', `A change from ${e.origin} is ${duration(e.ahead_ms)} in the future: check its clock`],
  'process.started': (e) => ['idle', `A process started on ${e.at}`],
  'history.began': (e) => ['idle', `The history of ${e.at} begins here`],
  'config.reloaded': (e) => ['idle', `Node ${e.at} reloaded its configuration`],
  'config.rejected': (e) => ['degraded', `Node ${e.at} rejected its configuration: ${e.place}: ${e.why}`],
  'services.declared': (e) => ['idle', `The services of ${e.file} were added on ${e.at}`],
  'services.removed': (e) => ['idle', `The services of ${e.file} were removed on ${e.at}`],
  'services.rejected': (e) => ['degraded', `Node ${e.at} rejected a file of services: ${e.why}`],
  'takeover.failed': (e) => ['degraded', `A new process could not take over on ${e.at}: ${e.why}`],
  'takeover.done': (e) => ['idle', `A new process took over on ${e.at}`],
  'mesh.ready': (e) => ['idle', `Node ${e.at} is ready`],
  'identity.enforced': () => ['idle', 'Mutual TLS is required'],
  'identity.loaded': (e) => ['idle', `A certificate of ${e.id} was loaded`],
  'identity.not_loaded': (e) => ['degraded', `A certificate cannot be loaded: ${e.why}`],
  'identity.expiring': (e) => ['degraded', `The certificate of ${e.id} expires in ${duration(e.expires_in_s * 1000)}`],
  'identity.expired': (e) => ['failing', `The certificate of ${e.id} has expired`],
  'invite.made': (e) => ['idle', `An invite was made for ${e.name}`],
  'invite.ended': (e) => ['idle', `An invite for ${e.name} was ended`],
  'invite.denied': (e) => ['degraded', `Limited node ${e.name} was refused: ${e.why} (${e.what})`],
  'invite.full': (e) => ['failing', `Node ${e.at} is refused: ${e.why}`],
  'keys.conflict': (e) => ['degraded', `Node ${e.with} rotated the mesh key at the same time as ${e.at}`],
  'keys.fetched_elsewhere': (e) => ['degraded',
    `Node ${e.name} fetched the key from ${e.from}, but its address is ${e.address}`],
  'keys.rotated': (e) => ['idle', `The mesh key was rotated on ${e.by}`],
  'policy.arrived': (e) => ['idle', `${e.kind} ${e.ns}/${e.name} was ${e.deleted ? 'deleted' : 'changed'} on ${e.origin}`],
  'policy.conflict': (e) => ['degraded', `${e.key} was changed on two nodes at once`],
  'endpoint.ejected': (e) => ['failing',
    `${e.address} of ${e.service} was ejected for ${duration(Math.round(e.for_ms / 1000) * 1000)}`],
  'endpoint.readmitted': (e) => (e.why ? ['degraded', `${e.address} of ${e.service} is no longer ejected: ${e.why}`]
    : ['ok', `${e.address} of ${e.service} was re-admitted`]),
  'service.overloaded': (e) => ['failing', `${subsetOf(e)} is overloaded: ${e.why}`],
  'service.not_overloaded': (e) => ['ok', `${subsetOf(e)} is no longer overloaded`],
  'service.failing': (e) => ['failing', `${subsetOf(e)} fails at all instances, ${e.why}`],
  'service.not_failing': (e) => ['idle', `${subsetOf(e)} is no longer seen to fail at all instances`],
  'refusal.ended': (e) => ['degraded', `${e.service} had no ready endpoint, so any calls were refused, and not counted`],
  'override.ended': (e) => ['idle', `WeightOverride ${e.ns}/${e.name} has ended, so ${e.now}`],
  'rollout.started': (e) => ['idle', `${rolloutOf(e)} started with ${e.percent}%`],
  'rollout.step': (e) => ['idle', `${rolloutOf(e)} went on to ${e.percent}%: ${e.why}`],
  'rollout.paused': (e) => ['idle', `${rolloutOf(e)} was paused`],
  'rollout.resumed': (e) => ['idle', `${rolloutOf(e)} was resumed`],
  'rollout.refused': (e) => ['degraded', `${rolloutOf(e)} was refused: ${e.why}`],
  'rollout.ended': (e) => ['idle', `${rolloutOf(e)} ended: ${e.why}`],
  'rollout.promoted': (e) => ['ok', `${rolloutOf(e)} was promoted: ${e.why}`],
  'rollout.rolled_back': (e) => ['failing', `${rolloutOf(e)} was rolled back: ${e.why}`],
}));

function describe(event) {
  const { time, at, event: name, ...fields } = event;
  const details = Object.entries(fields).map(([key, value]) => `${key}=${value}`);
  return KNOWN.get(name)?.(event)
    ?? [/failed|rejected|not_/.test(name) ? 'degraded' : 'idle', [name, ...details].join(' ')];
}

// Returns the events, newest first. One that several nodes logged appears once, with their names.
export function mergeEvents(events) {
  const merged = [];
  const latest = new Map();
  for (const event of events.filter(isShown).sort((a, b) => a.time - b.time)) {
    const [level, text] = describe(event);
    const key = `${text} ${event.version} ${event.reset}`;
    const same = latest.get(key);
    if (same && (event.event === 'policy.arrived' || event.reset || event.time - same.time < SAME_WITHIN_S)) {
      same.nodes.add(event.at);
    } else {
      merged.push({ ...event, level, text, nodes: new Set([event.at]) });
      latest.set(key, merged.at(-1));
    }
  }
  return merged.reverse();
}

export function eventTable(events) {
  const loggedBy = ({ nodes }) => (nodes.size > 2 ? count(nodes.size, 'node') : [...nodes].sort().join(', '));
  return table([
    { title: 'Time', class: 'tight', cell: (e) => h('time', clock(e.time)) },
    { title: 'Event', class: 'name', cell: (e) => status(e.level, e.text) },
    { title: 'Logged by', class: 'muted tight', cell: loggedBy },
  ], events);
}
