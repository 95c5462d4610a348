// The rollout of a service: its steps, its counts, and each decision with its reason.

import { h } from './dom.js';
import { clock, command, count, duration, money, percent } from './format.js';
import { panel, status, table } from './widgets.js';

const LEVELS = { 'rolled-back': 'failing', refused: 'degraded', paused: 'degraded', promoted: 'ok', running: 'ok' };

export const isRunning = (rollout) => ['running', 'paused'].includes(rollout?.state);

const stateOf = ({ state }) => status(LEVELS[state] ?? 'idle', state.replace('-', ' '));

function failedText(version, failed, requests) {
  const share = requests > 0 ? ` (${percent(failed / requests)})` : '';
  return `${version}: ${failed} of ${count(requests, 'first attempt')} failed${share}`;
}

function scoreText(version, mean, scores) {
  return `${version}: ${scores ? `mean score ${mean.toFixed(3)} in ${count(scores, 'response')}` : 'no score'}`;
}

function costText(version, cost, currency) {
  return `${version}: ${cost === undefined ? 'cost unknown' : `${money(cost, currency)} for a call`}`;
}

export function rolloutPanel(r) {
  const step = (share, i) => h('li', { 'aria-current': isRunning(r) && i + 1 === r.step && 'step' }, `${share}%`);
  const note = [
    `Each step lasts at least ${duration(r.step_time_ms)}`,
    r.max_latency_ms && `p95 latency at most ${duration(r.max_latency_ms)}`,
    r.max_cost && `at most ${r.max_cost} times the cost`,
    r.decider && `${r.decider} decides`,
  ].filter(Boolean).join(' · ');
  return panel('Rollout', { class: 'rollout', note },
    h('div.body',
      h('div.progress', stateOf(r), h('strong', r.stable ? `${r.stable} → ${r.canary}` : `to ${r.canary}`),
        h('ul', { 'aria-label': 'Steps' }, r.steps.map(step))),
      r.canary_requests !== undefined && h('p.counts', failedText(r.canary, r.canary_failed, r.canary_requests),
        ' · ', failedText(r.stable, r.stable_failed, r.stable_requests)),
      Boolean(r.canary_scores || r.stable_scores) && h('p.counts', scoreText(r.canary, r.canary_score, r.canary_scores),
        ' · ', scoreText(r.stable, r.stable_score, r.stable_scores)),
      r.cold_cache !== undefined && h('p.counts', costText(r.canary, r.canary_cost, r.currency),
        r.cold_cache ? ', with a cold cache' : '', ' · ', costText(r.stable, r.stable_cost, r.currency)),
      r.waiting && h('p', h('strong', 'Waiting: '), r.waiting),
      h('code.muted', command('rollout', 'status', `${r.service}.${r.namespace}`))),
    table([
      { title: 'Time', class: 'tight', cell: (d) => h('time', clock(d.time)) },
      { title: 'Decision', class: 'tight', cell: stateOf },
      { title: `Share of ${r.canary}`, class: 'tight', cell: (d) => (d.percent === undefined ? null : `${d.percent}%`) },
      { title: 'Reason', cell: (d) => d.reason },
      { title: 'Node', class: 'muted tight', cell: (d) => d.node },
    ], [...r.decisions].reverse()));
}
