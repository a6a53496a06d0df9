// Functions that create elements. Text is always text: no part of the console parses HTML.

const SVG = 'http://www.w3.org/2000/svg';

// Invisible characters and those that change the direction of text are shown by their code points. Otherwise two different names could look the same, and a name could reverse the text after it.
const hidden = /([\p{Cc}\p{Cf}\u2028\u2029\u115f\u1160\u3164\uffa0])/u;

// Sentences keep their white space, and the marks that dates and numbers contain in some languages.
const inSentences = '\t\n\r\u061c\u200c\u200d\u200e\u200f';

// visible returns the nodes that show a text. All text of all pages passes through it. keep has the characters that stay as they are.
export function visible(text, keep = inSentences) {
  return text.split(hidden).map((part, i) => (i % 2 === 0 || keep.includes(part) ? new Text(part)
    : h('span', { class: 'hidden-char' }, 'U+' + part.codePointAt(0).toString(16).toUpperCase().padStart(4, '0'))));
}

// h makes an element: h('a', {href, class, onclick, aria: {label}}, 'text', other). null, false and undefined children are left out.
export function h(tag, props, ...kids) {
  const el = document.createElement(tag);
  for (const [name, value] of Object.entries(props || {})) set(el, name, value);
  append(el, kids);
  return el;
}

function set(el, name, value) {
  if (value === null || value === undefined || value === false) return;
  if (name.startsWith('on')) el.addEventListener(name.slice(2), value);
  else if (name === 'style') for (const [k, v] of Object.entries(value)) el.style.setProperty(k, v);
  else if (name === 'data') Object.assign(el.dataset, value);
  else if (name === 'aria') for (const [k, v] of Object.entries(value)) { if (v !== null && v !== undefined) el.setAttribute('aria-' + k, v); }
  else if (name === 'value' || name === 'checked' || name === 'disabled' || name === 'selected') el[name] = value;
  else if (name === 'title' || name === 'alt') el.setAttribute(name, h('span', null, value).textContent);
  else el.setAttribute(name, value === true ? '' : value);
}

export function append(el, kids) {
  for (const kid of kids.flat(Infinity)) {
    if (kid === null || kid === undefined || kid === false) continue;
    for (const node of kid instanceof Node ? [kid] : visible(String(kid))) el.append(node);
  }
  return el;
}

// fill replaces the contents of an element.
export function fill(el, ...kids) {
  el.replaceChildren();
  return append(el, kids);
}

export function svg(tag, props, ...kids) {
  const el = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(props || {})) el.setAttribute(name, value);
  for (const kid of kids.flat()) if (kid) el.append(kid);
  return el;
}

export const logo = (size) => h('img', { src: new URL('icon.svg', import.meta.url).href, alt: '', width: size, height: size });

// Icons are strokes in a square of 24.
const icons = {
  bucket: 'M4 7h16M5 7l1.5 12.5a1.5 1.5 0 0 0 1.5 1.3h8a1.5 1.5 0 0 0 1.5-1.3L19 7M4 7a8 3 0 0 1 16 0',
  store: 'M4 5h16v5H4zM4 14h16v5H4zM7.5 7.5h.01M7.5 16.5h.01',
  limits: 'M5 19a9 9 0 1 1 14 0M12 14l4-5',
  traffic: 'M4 19V9m5.3 10V5m5.4 14v-7M20 19V7',
  usage: 'M11 4a8.5 8.5 0 1 0 9 9h-9zM15 3.5a8.5 8.5 0 0 1 5.5 5.5H15z',
  alarm: 'M6 16V11a6 6 0 1 1 12 0v5l1.5 2h-15zM10 21h4',
  users: 'M9 11a3.5 3.5 0 1 0 0-7 3.5 3.5 0 0 0 0 7zM2.5 20a6.5 6.5 0 0 1 13 0M16 4.3a3.5 3.5 0 0 1 0 6.5M18 14.5a6.5 6.5 0 0 1 3.5 5.5',
  events: 'M13 3 5 14h6l-1 7 8-11h-6z',
  folder: 'M3.5 6.5a1 1 0 0 1 1-1H9l2 2.5h8.5a1 1 0 0 1 1 1v9a1 1 0 0 1-1 1h-15a1 1 0 0 1-1-1z',
  file: 'M6 3.5h8l4.5 4.5v12a.5.5 0 0 1-.5.5H6a.5.5 0 0 1-.5-.5V4a.5.5 0 0 1 .5-.5zM14 3.5V8h4.5',
  image: 'M4 5h16v14H4zM4 16l4.5-4.5L13 16l3-3 4 4M15.5 9h.01',
  upload: 'M12 16V4m0 0L7.5 8.5M12 4l4.5 4.5M4.5 15v4.5h15V15',
  download: 'M12 4v12m0 0-4.5-4.5M12 16l4.5-4.5M4.5 15v4.5h15V15',
  link: 'M10 14a4 4 0 0 0 5.7 0l3-3a4 4 0 0 0-5.7-5.7l-1 1M14 10a4 4 0 0 0-5.7 0l-3 3a4 4 0 0 0 5.7 5.7l1-1',
  trash: 'M4.5 7h15M9.5 7V4.5h5V7M6.5 7l1 13h9l1-13M10 11v5.5M14 11v5.5',
  settings: 'M4 7h9M17 7h3M4 17h3M11 17h9M15 9.2a2.2 2.2 0 1 0 0-4.4 2.2 2.2 0 0 0 0 4.4zM9 19.2a2.2 2.2 0 1 0 0-4.4 2.2 2.2 0 0 0 0 4.4z',
  close: 'M6 6l12 12M18 6 6 18',
  plus: 'M12 5v14M5 12h14',
  pause: 'M9 6v12M15 6v12',
  search: 'M10.5 17a6.5 6.5 0 1 0 0-13 6.5 6.5 0 0 0 0 13zM15.5 15.5 20 20',
  back: 'M14.5 5.5 8 12l6.5 6.5',
  more: 'M5 12h.01M12 12h.01M19 12h.01',
  history: 'M4 12a8 8 0 1 0 2.5-5.8L4 8.5M4 4v4.5h4.5M12 8v4.5l3 2',
  check: 'M5 12.5 10 17.5 19.5 7',
  sun: 'M12 16a4 4 0 1 0 0-8 4 4 0 0 0 0 8zM12 2.5V4m0 16v1.5M21.5 12H20M4 12H2.5M18.7 5.3l-1 1M6.3 17.7l-1 1M18.7 18.7l-1-1M6.3 6.3l-1-1',
  out: 'M14 4.5H5.5v15H14M10 12h10m0 0-3.5-3.5M20 12l-3.5 3.5',
  copy: 'M8.5 8.5h11v11h-11zM15.5 8.5v-4h-11v11h4',
  menu: 'M4 7h16M4 12h16M4 17h16',
  refresh: 'M20 12a8 8 0 1 1-2.5-5.8L20 8.5M20 4v4.5h-4.5',
  lock: 'M6 11h12v9.5H6zM8.5 11V8a3.5 3.5 0 0 1 7 0v3',
};

// icon is hidden from screen readers: they read the text next to it or the label of its button.
export function icon(name) {
  return svg('svg', { viewBox: '0 0 24 24', class: 'icon icon-' + name, 'aria-hidden': 'true', focusable: 'false' }, svg('path', { d: icons[name] || '' }));
}
