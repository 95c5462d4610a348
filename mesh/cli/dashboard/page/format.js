// Numbers and times as text. Every number gets its unit here.

export const NONE = '–';

const whole = (n) => Math.round(n).toLocaleString('en-US');

// Three digits: 0.25, 12.3, 456, 7.89k.
export function short(n) {
  if (n >= 999.5e6) return `${short(n / 1e9)}B`;
  if (n >= 999500) return `${short(n / 1e6)}M`;
  if (n >= 999.5) return `${short(n / 1e3)}k`;
  if (n > 0 && n < 0.01) return '<0.01';
  return String(Number(n.toFixed(n >= 100 ? 0 : n >= 1 ? 1 : 2)));
}

// Cents would show most single calls as 0.00. list_money_text() of the commands has the same rule.
export function money(amount, currency) {
  const decimals = amount > 0 && amount < 0.1 ? Math.min(1 - Math.floor(Math.log10(amount)), 9) : 2;
  return [amount.toFixed(decimals), currency].filter(Boolean).join(' ');
}

export function count(n, noun, plural = `${noun}s`) {
  return `${whole(n)} ${n === 1 ? noun : plural}`;
}

// Rare calls are shown by the minute, hour or day. rate_text() of the commands has the same rule.
export function rate(perSecond, protocol) {
  const noun = protocol === 'tcp' ? 'conn' : 'req';
  if (perSecond === 0 || perSecond >= 0.1) return `${short(perSecond)} ${noun}/s`;
  const [seconds, unit] = [[60, 'min'], [3600, 'h']].find(([s]) => perSecond * s >= 0.8) ?? [86400, 'd'];
  return `${Math.max(Math.round(perSecond * seconds), 1)} ${noun}/${unit}`;
}

// Only all is 100%, and only nothing is 0%.
export function percent(share) {
  if (share > 0.9999 && share < 1) return '99.99%';
  if (share > 0 && share < 0.0001) return '<0.01%';
  return `${Number((share * 100).toFixed(share > 0.99 || share < 0.01 ? 2 : 1))}%`;
}

export function duration(ms) {
  if (ms === undefined || ms === null) return NONE;
  if (ms < 999.5) return `${short(ms)} ms`;
  if (ms < 60e3) return `${short(ms / 1e3)} s`;
  return ms < 3600e3 ? `${short(ms / 60e3)} min` : `${short(ms / 3600e3)} h`;
}

// A quantile of latency is 0 if no call was timed, as when the mesh has refused all of them.
export const latency = (ms) => duration(ms || null);

export function bytes(n) {
  const power = Math.min(Math.floor(Math.log10(Math.max(n, 1) + 0.5) / 3), 4);
  return `${short(n / 1000 ** power)} ${['B', 'kB', 'MB', 'GB', 'TB'][power]}`;
}

// Times are seconds since 1970, and are shown in the browser's time zone.
export function clock(time) {
  return new Date(time * 1000).toTimeString().slice(0, 8);
}

export function minute(time) {
  return clock(time).slice(0, 5);
}

export function dateTime(time) {
  return `${new Date(time * 1000).toLocaleDateString('sv-SE')} ${clock(time)}`; // Sweden writes 2026-01-31
}

export function ago(time, now) {
  const seconds = Math.max(now - time, 0);
  const [size, unit] = [[86400, 'd'], [3600, 'h'], [60, 'min']].find(([s]) => seconds >= s) ?? [1, 's'];
  return `${Math.floor(seconds / size)} ${unit} ago`;
}

export function rfc3339(time) {
  return new Date(time * 1000).toISOString().replace('.000', '');
}

export function list(names, most = 4) {
  const rest = names.length - most;
  return names.slice(0, most).join(', ') + (rest > 0 ? ` and ${rest} more` : '');
}

// A command line. Words that are empty or false are left out.
export function command(...words) {
  const quote = (word) => (/^[\w./:=@,-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return ['gossamer', ...words.flat(2).filter(Boolean).map(String).map(quote)].join(' ');
}
