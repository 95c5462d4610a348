// The sliders that change the split of a service: first the difference, then the confirmations, then undo.

import { api, catalog, isRefusal, redraw, request, settings } from './api.js';
import { h } from './dom.js';
import { command, count, duration } from './format.js';
import { keyOf } from './policy.js';
import { isRunning } from './rollout.js';
import { panel, status } from './widgets.js';

const WAIT = '10s';
const SETTLE_S = 3; // a node that responds again may serve a read before a write that has waited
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
  // The last write: { title, old, endsRollout, undo(version), isInEffect(current) }, where `old` is the route
  // that it replaces. Its `response` is added, or else `doubt`: { reason, since, answered }.
  #change = null;
  #error = null;
  #busy = false;

  // The feeds of all objects, and of the service's rollout.
  constructor(policy, rollouts) {
    Object.assign(this, { policy, rollouts });
  }

  #post(service, weights, params) {
    return request(api('split', params), 'POST', { service: service.service, namespace: service.namespace, weights });
  }

  async #write(change, send) {
    this.#busy = true;
    this.#error = null;
    document.querySelector('.split [role=status]').focus(); // the button that has the focus disappears
    redraw();
    try {
      const response = await send();
      this.#change = { ...change, response, version: appliedRoute(response)?.version ?? '0' };
    } catch (error) {
      if (isRefusal(error)) this.#error = error.message;
      else this.#change = { ...change, doubt: { reason: error.message, since: this.policy.received } };
    }
    const refreshed = Promise.all([this.policy.refresh(), this.rollouts.refresh(), catalog.refresh()]);
    if (!this.#change?.doubt) await refreshed;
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
    this.#change = this.#error = null;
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
  #apply(service) {
    const { weights, shares, objects, preview } = this.#draft;
    const endsRollout = this.#endsRollout(preview);
    const isInEffect = (current) => current.isSplit && !current.rollout && String(current.shares) === String(shares);
    const change = { title: 'Applied', endsRollout, isInEffect };
    const target = changedObject(preview);
    // Without a target, Kubernetes owns the route, and it has these weights already.
    if (!target) return this.#write(change, () => this.#post(service, weights, { wait: WAIT }));
    const key = targetKey(target);
    const old = objects.find((o) => keyOf(o) === key);
    const rule = preview.applied?.find((o) => o.kind === 'DestinationRule');
    const newRule = rule && !objects.some((o) => keyOf(o) === targetKey(rule)) && targetKey(rule);
    const undo = (version) => this.#undo({ key, old, newRule, version });
    return this.#write({ ...change, key, old, undo },
      () => this.#post(service, weights, { wait: WAIT, if_version: versionOf(old) }));
  }

  #endsRollout(preview) {
    return isRunning(this.rollouts.data?.rollouts[0]) && preview?.applied?.some((o) => o.kind === 'RolloutDecision');
  }

  #undo({ key, old, newRule, version }) {
    const isInEffect = () => JSON.stringify(this.#find(key)?.spec) === JSON.stringify(old?.spec);
    const params = { wait: WAIT, if_version: version };
    return this.#write({ title: 'Undone', isInEffect }, async () => {
      const response = await (old ? request(api('apply', params), 'POST', { ...old, status: undefined })
        : request(api(`objects/${key}`, params), 'DELETE'));
      if (newRule) {
        await request(api(`objects/${newRule}`, { wait: WAIT, only_generated: true }), 'DELETE')
          .catch((error) => response.warnings.push({ message: `${newRule} may remain: ${error.message}` }));
      }
      return response;
    });
  }

  #find(key) {
    return this.policy.data.items.find((o) => keyOf(o) === key);
  }

  // Compares the last write with the policy that the node has now.
  #follow(current) {
    const change = this.#change;
    const { doubt, key, old } = change;
    const version = versionOf(this.#find(key));
    if (doubt && !this.policy.error && this.policy.received !== doubt.since) {
      doubt.answered ??= this.policy.received;
      if (change.isInEffect(current)) Object.assign(change, { doubt: null, reason: doubt.reason, version });
    }
    if (change.doubt || !change.undo) return;
    // A response that was on its way during the write still has the old version.
    change.isSeen ||= version === change.version;
    change.isReplaced ||= version !== change.version && (change.isSeen || version !== versionOf(old));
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
          { disabled: !preview || unchanged, onclick: () => this.#apply(service) }, 'Apply'),
        h('button', { onclick: cancel }, 'Cancel')));
  }

  #outcome(current) {
    this.#follow(current);
    const { title, response, doubt, reason, undo, version, endsRollout, isReplaced } = this.#change;
    const box = (...content) => h('div.change', { 'data-key': 'result' }, content);
    if (doubt) {
      return box(this.policy.received > doubt.answered + SETTLE_S
        ? status('failing', 'Not in effect. The node responds again, and has the weights above.')
        : [status('degraded', `Outcome unknown: ${doubt.reason}.`), h('p', 'The result appears when the node responds.')]);
    }
    const canUndo = undo && !isReplaced && !current.rollout;
    return box(
      response ? confirmations(title, response)
        : h('p', status('degraded', `${title}, but not confirmed, because of this error: ${reason}.`)),
      endsRollout && h('p', 'The rollout has ended.', canUndo && ' Undo restores the route, but does not resume the rollout.'),
      isReplaced && h('p', 'The route has been changed again since then.'),
      canUndo && h('div.buttons', h('button', { onclick: () => undo(version) }, 'Undo')));
  }

  // objects: the policy of the service. Returns null if it has nothing to split.
  draw(service, objects, endpoints) {
    const { names, weights: own } = weightsOf(service, objects, endpoints);
    if (names.length < 2 || !settings.data) return null;
    const rollout = this.rollouts.data?.rollouts.find(isRunning);
    const weights = rollout ? rolloutWeights(names, rollout) : own;
    const current = { names, rollout, isSplit: weights.some(Boolean), shares: apportion(weights, 100) };
    const locked = settings.data.read_only && 'This dashboard is read-only';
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
          : this.#draft ? this.#difference(service) : this.#change && this.#outcome(current)));
  }
}

const targetKey = (target) => `${target.kind}/${target.namespace}/${target.name}`;
const versionOf = (object) => object?.metadata.resourceVersion ?? '0';

function confirmations(title, response) {
  const nodes = `${response.confirmed} of ${count(response.asked, 'node')}`;
  const level = response.confirmed === response.asked ? 'ok' : 'degraded';
  return [
    h('p', status(level, `${title}. Confirmed by ${nodes} in ${duration(response.ms)}.`)),
    response.unconfirmed.map((l) => h('p', `Node ${l.node} has not confirmed: it ${l.why}. It gets the change later.`)),
    warningsOf(response),
  ];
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
