// The sliders that change the split of a service: first the difference, then the confirmations, then undo.

import { api, catalog, redraw, request, settings } from './api.js';
import { h } from './dom.js';
import { command, count, duration } from './format.js';
import { keyOf } from './policy.js';
import { isRunning } from './rollout.js';
import { panel, status } from './widgets.js';

const WAIT = '10s';
const COMPANIONS = ['DestinationRule', 'RolloutDecision']; // `split` may write these beside its route

// Unless a DestinationRule of the user defines subsets, `split` makes them from the label `version`.
function subsetsOf(service, objects, endpoints) {
  const isMade = objects.some((o) => o.metadata.annotations?.['gossamer.dev/versions']);
  if (service.subsets.length > 0 && !isMade) return service.subsets;
  const versions = endpoints.map((e) => e.labels.version?.replace(/[._]/g, '-')).filter(Boolean);
  return [...new Set([...service.subsets, ...versions])].sort();
}

// Finds the rule that `gossamer split` changes. Returns the names of its backends, or else of the
// subsets, and their weights.
function weightsOf(service, objects, endpoints) {
  const backends = objects.filter((o) => o.spec?.parentRefs && o.metadata.namespace === service.namespace)
    .flatMap((route) => route.spec.rules ?? []).find((rule) => rule.backendRefs?.length > 1)?.backendRefs;
  if (backends) return { names: backends.map((b) => b.name), weights: backends.map((b) => b.weight ?? 1) };
  const { http = [], tls = [], tcp = [] } = objects.find((o) => keyOf(o) === service.policy)?.spec ?? {};
  const rules = (http.length > 0 ? http : [...tls, ...tcp]).filter((r) => r.route);
  const weighted = rules.filter((r) => r.route.length > 1);
  const selectsCallers = (r) => r.match?.some((m) => m.headers ?? m.queryParams ?? m.sourceLabels ?? m.sourceNamespace);
  const { route = [] } = weighted.findLast((r) => !selectsCallers(r))
    ?? rules.find((r) => !r.match && r.route[0].destination.host.split('.')[0] === service.service) ?? weighted.at(-1) ?? {};
  const weightOf = (subset) => route.filter((d) => d.destination.subset === subset)
    .reduce((sum, d) => sum + (route.length === 1 ? 1 : d.weight ?? 0), 0);
  const names = subsetsOf(service, objects, endpoints);
  return { names, weights: names.map(weightOf) };
}

// A rollout overrides the weights of the route.
function rolloutWeights(names, { stable, canary, percent }) {
  const is = (name, version) => name === version || name.startsWith(`${version}.`) || version.startsWith(`${name}.`);
  return names.map((name) => (is(name, canary) ? percent : is(name, stable) ? 100 - percent : 0));
}

// Whole numbers in these proportions that add up to `total`. Equal ones if all weights are 0.
function apportion(weights, total) {
  const all = weights.reduce((a, b) => a + b, 0);
  let [exact, given] = [0, 0];
  return weights.map((weight) => {
    exact += all > 0 ? (total * weight) / all : total / weights.length;
    const part = Math.round(exact) - given;
    given += part;
    return part;
  });
}

export class SplitEditor {
  #draft = null; // { shares, before, objects, preview }; `before` and `objects` are from its start
  #result = null; // { title, response, undo }
  #error = null;
  #busy = false;

  // The feeds of all objects, and of the service's rollout.
  constructor(policy, rollouts) {
    Object.assign(this, { policy, rollouts });
  }

  #post(service, weights, params) {
    return request(api('split', params), 'POST', { service: service.service, namespace: service.namespace, weights });
  }

  async #run(action) {
    this.#busy = true;
    this.#error = null;
    document.querySelector('.split [role=status]').focus(); // the button that has the focus disappears
    redraw();
    await action().catch((error) => { this.#error = error.message; });
    await Promise.all([this.policy.refresh(), this.rollouts.refresh(), catalog.refresh()]);
    this.#busy = false;
    this.#draft = null;
    redraw();
  }

  #move(current, index, share) {
    this.#draft ??= { before: current, objects: this.policy.data.items };
    const others = (this.#draft.shares ?? current.shares).filter((_, i) => i !== index);
    const shares = apportion(others, 100 - share);
    shares.splice(index, 0, share);
    const weights = this.#draft.before.names.map((subset, i) => ({ subset, weight: shares[i] }));
    Object.assign(this.#draft, { shares, weights, preview: null });
    this.#result = this.#error = null;
    redraw();
  }

  async #preview(service) {
    const draft = this.#draft;
    const weights = draft?.weights;
    if (!draft) return;
    const outcome = await this.#post(service, weights, { dry_run: true }).catch((error) => error);
    if (this.#draft?.weights !== weights) return; // the slider has moved on
    if (outcome instanceof Error) this.#error = outcome.message;
    else draft.preview = outcome;
    redraw();
    requestAnimationFrame(() => document.querySelector('.split')?.scrollIntoView({ block: 'nearest' }));
  }

  // Each write names the version that it replaces, so it never overwrites another operator's change.
  async #apply(service) {
    const { weights, objects, preview } = this.#draft;
    const target = changedObject(preview);
    const endsRollout = this.#endsRollout(preview);
    if (!target) { // Kubernetes owns the route, and it has these weights already
      this.#result = { title: 'Applied', endsRollout, response: await this.#post(service, weights, { wait: WAIT }) };
      return;
    }
    const old = objects.find((o) => keyOf(o) === `${target.kind}/${target.namespace}/${target.name}`);
    const response = await this.#post(service, weights,
      { wait: WAIT, if_version: old?.metadata.resourceVersion ?? '0' });
    const params = { wait: WAIT, if_version: appliedRoute(response)?.version ?? '0' };
    const remove = () => request(api(`objects/${target.kind}/${target.namespace}/${target.name}`, params), 'DELETE');
    const restore = () => request(api('apply', params), 'POST', { ...old, status: undefined });
    this.#result = { title: 'Applied', endsRollout, response, undo: old ? restore : remove };
  }

  #endsRollout(preview) {
    return isRunning(this.rollouts.data?.rollouts[0]) && preview?.applied?.some((o) => o.kind === 'RolloutDecision');
  }

  async #undo() {
    this.#result = { title: 'Undone', response: await this.#result.undo() };
  }

  #difference(service) {
    const { shares, weights, before, preview } = this.#draft;
    const target = preview && changedObject(preview);
    const keepsRoute = !target || target.state === 'unchanged';
    const unchanged = preview && keepsRoute && !preview.applied?.some((o) => o.kind === 'RolloutDecision');
    const cancel = () => {
      this.#draft = this.#error = null;
      redraw();
    };
    return h('div.change', { 'data-key': 'difference' },
      h('p', h('strong', 'Not applied yet. '), unchanged ? 'These weights are already in effect.'
        : !keepsRoute && `This changes ${target.kind} ${target.namespace}/${target.name}.`),
      this.#endsRollout(preview) && h('p', status('degraded', 'This ends the rollout. Nothing is rolled back automatically then.')),
      h('ul.difference', before.names.map((subset, i) => h('li',
        h('strong', subset), ' ',
        h('del', before.isSplit ? `${before.shares[i]}%` : 'no weight'), ' → ', h('ins', `${shares[i]}%`)))),
      preview && warningsOf(preview),
      h('code', command('split', `${service.service}.${service.namespace}`,
        weights.map((w) => `${w.subset}=${w.weight}`))),
      h('div.buttons',
        h('button.primary',
          { disabled: !preview || unchanged, onclick: () => this.#run(() => this.#apply(service)) }, 'Apply'),
        h('button', { onclick: cancel }, 'Cancel')));
  }

  #confirmations() {
    const { title, response, undo, endsRollout } = this.#result;
    const nodes = `${response.confirmed} of ${count(response.asked, 'node')}`;
    const level = response.confirmed === response.asked ? 'ok' : 'degraded';
    return h('div.change', { 'data-key': 'result' },
      h('p', status(level, `${title}. Confirmed by ${nodes} in ${duration(response.ms)}.`)),
      response.unconfirmed.map((l) => h('p', `Node ${l.node} has not confirmed: it ${l.why}. It gets the change later.`)),
      warningsOf(response),
      endsRollout && h('p', 'The rollout has ended.', undo && ' Undo restores the route, but does not resume the rollout.'),
      undo && h('div.buttons', h('button', { onclick: () => this.#run(() => this.#undo()) }, 'Undo')));
  }

  // objects: the policy of the service. Returns null if it has nothing to split.
  draw(service, objects, endpoints) {
    const { names, weights: own } = weightsOf(service, objects, endpoints);
    if (names.length < 2) return null;
    const rollout = this.rollouts.data?.rollouts.find(isRunning);
    const weights = rollout ? rolloutWeights(names, rollout) : own;
    const current = { names, isSplit: weights.some(Boolean), shares: apportion(weights, 100) };
    const locked = settings.data?.read_only && 'This dashboard is read-only';
    const shares = this.#draft?.shares ?? current.shares;
    const slider = (subset, i) => h('label.weight', h('span', subset),
      locked ? h('meter', { max: 100, value: shares[i] }) : h('input', {
        type: 'range', min: 0, max: 100, value: shares[i], disabled: this.#busy,
        'data-subset': subset, 'aria-valuetext': `${shares[i]}%`,
        oninput: (event) => this.#move(current, i, Number(event.target.value)),
        onchange: () => this.#preview(service),
      }),
      h('output', current.isSplit || this.#draft ? `${shares[i]}%` : 'not set'));
    const hint = rollout ? 'A rollout sets these weights. Changing them ends it'
      : current.isSplit ? 'Move a slider to see the change first' : 'No weights: all endpoints share the requests';
    return panel('Split', { class: 'split', note: locked || hint },
      h('div.body', names.map(slider)),
      h('div', { role: 'status', tabindex: -1 },
        this.#error && h('div.change', { 'data-key': 'error' }, status('failing', `Not changed: ${this.#error}`)),
        this.#busy ? h('div.change', { 'data-key': 'busy' }, 'Waiting for the nodes to confirm…')
          : this.#draft ? this.#difference(service) : this.#result && this.#confirmations()));
  }
}

function appliedRoute(response) {
  return response.applied?.find((o) => !COMPANIONS.includes(o.kind));
}

function changedObject(response) {
  return appliedRoute(response) ?? response.deleted?.[0];
}

function warningsOf(response) {
  return [response, ...response.applied ?? []].flatMap((r) => r.warnings)
    .map((w) => h('p', status('degraded', w.message)));
}
