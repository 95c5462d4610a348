// The tokens and the money in a row of cost.

import { h } from './dom.js';
import { money, percent } from './format.js';

export const inputOf = (r) => r.input_tokens + r.estimated_input_tokens;
export const outputOf = (r) => r.output_tokens + r.estimated_output_tokens;
export const tokensOf = (r) => inputOf(r) + outputOf(r);
export const costOf = (r) => r.cost + r.estimated_cost;
export const cachedShare = (r) => (r.input_tokens > 0 ? percent(r.cached_tokens / r.input_tokens) : null);

export function costText(row, currency) {
  if (costOf(row) === 0 && row.unpriced_tokens > 0) return 'no price';
  return `${row.estimated_cost > 0 ? '~' : ''}${money(costOf(row), currency)}`;
}

// A mesh without prices still has tokens, so those take the place of money.
export const sizeIn = (total) => (costOf(total) > 0 ? costOf : tokensOf);

export function shareMeter(row, total) {
  const share = sizeIn(total)(row) / sizeIn(total)(total);
  return h('span.meter', h('span', h('i', { style: `width: ${100 * share}%` })), percent(share));
}
