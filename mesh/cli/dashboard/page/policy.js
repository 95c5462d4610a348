// Finds the policy objects of a service, and shows them as YAML.

import { h } from './dom.js';
import { status } from './widgets.js';

const ROOT_NAMESPACE = 'istio-system'; // by default, its security policy applies to all namespaces

export const keyOf = (o) => `${o.kind}/${o.metadata.namespace}/${o.metadata.name}`;

function namesHost(host, from, { service, namespace }) {
  const full = `${service}.${namespace}.svc.cluster.local`;
  if (host.startsWith('*')) return full.endsWith(host.slice(1)) || service.endsWith(host.slice(1));
  if (!host.includes('.')) return host === service && from === namespace;
  return host === service || `${full}.`.startsWith(`${host}.`);
}

function applies(object, service, endpoints) {
  const { kind, spec = {}, metadata: { namespace, name } } = object;
  const isService = (ref) => ref.name === service.service && (ref.namespace ?? namespace) === service.namespace;
  if (kind === 'RolloutDecision' || (kind === 'Rollout' && object.status.state === 'inactive')) return false;
  if (kind === 'WeightOverride') {
    return service.policy?.endsWith(`/${namespace}/${name.replace(/\.(http|grpc)route$/, '')}`)
      || (spec.splits ?? []).flatMap((split) => split.destinations)
        .some((to) => namesHost(to.host, namespace, service));
  }
  if (!['AuthorizationPolicy', 'PeerAuthentication', 'RequestAuthentication'].includes(kind)) {
    return keyOf(object) === service.policy || (spec.parentRefs ?? []).some(isService)
      || [spec.host ?? [], spec.hosts ?? []].flat().some((host) => namesHost(host, namespace, service));
  }
  const targets = [spec.targetRefs ?? [], spec.targetRef ?? []].flat();
  const labels = Object.entries(spec.selector?.matchLabels ?? {});
  if (targets.length > 0) return targets.some(isService);
  return [service.namespace, ROOT_NAMESPACE].includes(namespace)
    && (labels.length === 0 || endpoints.some((e) => labels.every(([k, v]) => e.labels[k] === v)));
}

export function policyOf(objects, service, endpoints) {
  return objects.filter((o) => applies(o, service, endpoints));
}

function yamlLines(value) {
  const isBlock = (v) => v !== null && typeof v === 'object' && Object.keys(v).length > 0;
  const isBare = (v) => typeof v === 'string' && /^[a-z/][\w./-]*$/i.test(v) && !/^(true|false|null)$/i.test(v);
  if (!isBlock(value)) return [isBare(value) ? value : JSON.stringify(value)];
  if (Array.isArray(value)) return value.flatMap((v) => yamlLines(v).map((line, i) => (i ? '  ' : '- ') + line));
  return Object.entries(value).flatMap(([key, v]) => (isBlock(v)
    ? [`${key}:`, ...yamlLines(v).map((line) => `  ${line}`)] : [`${key}: ${yamlLines(v)}`]));
}

export function policyList(objects) {
  return objects.map((o) => h('details', { 'data-key': keyOf(o) },
    h('summary', h('strong', o.kind), h('span', `${o.metadata.namespace}/${o.metadata.name}`),
      status(o.status.state === 'active' ? 'ok' : 'degraded',
        [o.status.state, o.status.why].filter(Boolean).join(': '))),
    h('pre', yamlLines(o.spec ?? {}).join('\n'))));
}
