// Sizes, numbers and dates in the language of the browser.

const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'];
// Creating a formatter takes as long as drawing several rows, so each is created once.
const made = new Map();
const formatter = (Kind, options = {}) => {
  const key = Kind.name + JSON.stringify(options);
  if (!made.has(key)) made.set(key, new Kind(undefined, options));
  return made.get(key);
};
const number = (options) => formatter(Intl.NumberFormat, options);

export const count = (n) => number().format(n || 0);

// bytes has the units and the rounding of the command line (status.Bytes).
export function bytes(n) {
  if (n === null || n === undefined) return '–';
  let i = 0;
  let v = Number(n);
  while (Math.abs(v) >= 1024 && i < units.length - 1) { v /= 1024; i++; }
  const digits = i === 0 || Math.abs(v) >= 100 ? 0 : 1;
  return number({ minimumFractionDigits: digits, maximumFractionDigits: digits, roundingMode: 'halfEven', useGrouping: false }).format(v) + ' ' + units[i];
}

export const rate = (n) => bytes(n) + '/s';

export function when(t) {
  const d = t instanceof Date ? t : new Date(t);
  return isNaN(d) ? '–' : formatter(Intl.DateTimeFormat, { dateStyle: 'medium', timeStyle: 'short' }).format(d);
}

// exactTime includes the seconds and the time zone.
export const exactTime = (t) => formatter(Intl.DateTimeFormat, { dateStyle: 'medium', timeStyle: 'long' }).format(new Date(t));

export const clock = (t) => formatter(Intl.DateTimeFormat, { hour: '2-digit', minute: '2-digit' }).format(new Date(t));

export function ago(t) {
  const relative = formatter(Intl.RelativeTimeFormat, { numeric: 'auto' });
  const s = (new Date(t) - Date.now()) / 1000;
  for (const [unit, span] of [['year', 31557600], ['month', 2629800], ['day', 86400], ['hour', 3600], ['minute', 60]]) {
    if (Math.abs(s) >= span) return relative.format(Math.round(s / span), unit);
  }
  return relative.format(Math.round(s), 'second');
}

export function span(seconds) {
  const s = Math.max(0, Math.round(seconds));
  const named = (n, unit) => number({ style: 'unit', unit, unitDisplay: 'long' }).format(n);
  if (s < 60) return named(s, 'second');
  if (s < 7200) return named(Math.round(s / 60), 'minute');
  if (s < 172800) return named(Math.round(s / 3600), 'hour');
  return named(Math.round(s / 86400), 'day');
}

export const percent = (part) => number({ style: 'percent', maximumFractionDigits: part < 0.1 ? 1 : 0 }).format(part || 0);

export const ms = (seconds) => `${number({ maximumSignificantDigits: 3 }).format(seconds * 1000)} ms`;

export const incomplete = (uploads, size) => `${bytes(size)} in ${plural(uploads, 'incomplete upload')}`;

export const plural = (n, one, many) => count(n) + ' ' + (Number(n) === 1 ? one : many || one + 's');
