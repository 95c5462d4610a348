// Builds and updates elements. A string always becomes a text node, so data can never be markup.

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === undefined || value === null || value === false) continue;
    if (name.startsWith('on')) {
      element[name] = value;
      (element.handlers ??= []).push(name);
    } else if (name === 'style') {
      element.style.cssText = value; // the Content-Security-Policy forbids the attribute
    } else {
      element.setAttribute(name, value === true ? '' : value);
    }
  }
  element.append(...flatten(children));
  return element;
}

function flatten(children) {
  return children.flat(Infinity)
    .filter((child) => child || child === 0)
    .map((child) => (child instanceof Node ? child : document.createTextNode(child)));
}

function builder(create) {
  return (selector, ...children) => {
    const [tag, ...classes] = selector.split('.');
    const attributes = children[0]?.constructor === Object ? children.shift() : {};
    const names = [...classes, attributes.class].filter(Boolean).join(' ');
    return fill(create(tag), { ...attributes, class: names || null }, children);
  };
}

// h('a.button', { href }, 'text', child). Attributes are optional. False and null children are skipped.
export const h = builder((tag) => document.createElement(tag));
export const svg = builder((tag) => document.createElementNS('http://www.w3.org/2000/svg', tag));

function update(old, fresh) {
  if (old.nodeName === 'CANVAS') return; // it belongs to Chart.js
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (!fresh.hasAttribute(name) && name !== 'open') old.removeAttribute(name); // the user sets `open`
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) === value) continue;
    if (name === 'style') old.style.cssText = value;
    else old.setAttribute(name, value);
  }
  for (const name of [...old.handlers ?? [], ...fresh.handlers ?? []]) old[name] = fresh[name];
  old.handlers = fresh.handlers;
  const value = fresh.value;
  patch(old, [...fresh.childNodes]);
  if (old.matches('input, select') && old.value !== value) old.value = value;
}

const keyOf = (node) => node.dataset?.key;

// Makes the children of parent equal to `children`. Existing elements are kept, and with them the
// focus and the selection. They are matched by data-key, or else by position.
export function patch(parent, ...children) {
  const wanted = flatten(children);
  const keys = new Set(wanted.map(keyOf));
  const keyed = new Map();
  for (const old of [...parent.childNodes]) {
    if (keyOf(old) === undefined) continue;
    if (keys.has(keyOf(old))) keyed.set(keyOf(old), old);
    else old.remove();
  }
  let next = parent.firstChild;
  for (const fresh of wanted) {
    const key = keyOf(fresh);
    const old = key === undefined ? next && keyOf(next) === undefined && next : keyed.get(key);
    keyed.delete(key);
    if (!old || old.nodeName !== fresh.nodeName) {
      parent.insertBefore(fresh, next);
      continue;
    }
    update(old, fresh);
    if (old === next) next = next.nextSibling;
    else parent.insertBefore(old, next);
  }
  while (next) {
    const unused = next;
    next = next.nextSibling;
    unused.remove();
  }
}

export function cssValue(name) {
  return getComputedStyle(document.body).getPropertyValue(name).trim();
}
