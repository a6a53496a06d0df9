// A list of any length. Only visible rows are in the page. Browsers limit the height of a page to some millions of pixels, so the scrollbar of a very long list is scaled.

import { h } from './dom.js';
import { shown } from './ui.js';

const tallest = 8e6; // pixels

let pen = null;
function width(text) {
  if (!pen) {
    const { fontSize, fontFamily } = getComputedStyle(document.body);
    pen = document.createElement('canvas').getContext('2d');
    pen.font = '540 ' + fontSize + ' ' + fontFamily; // like the names of entries
  }
  return pen.measureText(text).width;
}

// Latin, Greek, Cyrillic, Japanese, Chinese and Korean text can be divided between any two characters.
const divisible = /^[\u0020-\u007e\u00a1-\u00ac\u00ae-\u024f\u0370-\u0482\u048a-\u052f\u1e00-\u1fff\u2010-\u2027\u3001-\u3029\u3041-\u3096\u30a0-\u30ff\u4e00-\u9fff\uac00-\ud7a3\uff01-\uff5e]*$/;

// fitted shows a name that is truncated in the middle if it is too long, because names often differ at the end. Other scripts, such as right-to-left text, are truncated at the end.
export function fitted(name) {
  let tail = 10;
  if (name.length <= tail || !divisible.test(name) || width(name) < 140) return shown(name); // pixels: this fits on any screen
  while (width(name.slice(-tail)) > 95) tail--; // wide characters must leave room for the beginning
  return h('span', { class: 'fitted', title: name }, h('span', { class: 'start', style: { 'max-width': 'calc(100% - ' + (width(name.slice(-tail)) - 0.5) + 'px)' } }, name.slice(0, -tail)), name.slice(-tail));
}

const folded = (text) => text.normalize('NFD').replace(/[\u0300-\u036f]/g, '').toLowerCase();

// fittedAround is fitted for the result of a search: if the name is too long, the first word of the search in it stays visible.
export function fittedAround(name, search) {
  const at = folded(search).split(/[\s*?/]+/).filter(Boolean).map((word) => folded(name).indexOf(word)).find((i) => i >= 0);
  if (!(at > 3) || at >= name.length - 10 || !divisible.test(name) || folded(name).length !== name.length) return fitted(name);
  return h('span', { class: 'around', title: name }, h('span', null, name.slice(0, at)), h('span', null, name.slice(at)));
}

export class Rows {
  // draw creates the row of an item. more is called near the end of the list. label is for screen readers.
  constructor({ height, draw, more, label }) {
    Object.assign(this, { height, draw, more, items: [], first: 0, last: 0, drawn: new Map() });
    this.inner = h('div', { class: 'rows-inner', role: 'rowgroup' });
    this.el = h('div', { class: 'rows', role: 'table', tabindex: '0', aria: { label } }, this.inner);
    this.el.addEventListener('scroll', () => this.paint(), { passive: true });
    this.el.addEventListener('keydown', (e) => this.key(e));
    this.size = new ResizeObserver(() => this.paint());
    this.size.observe(this.el);
  }

  set(items, keep) {
    this.items = items;
    this.drawn.forEach((el) => el.remove());
    this.drawn.clear();
    if (!keep) this.el.scrollTop = 0;
    this.paint();
  }

  // paint draws the visible rows and some around them.
  paint() {
    const n = this.items.length;
    const full = n * this.height;
    const real = Math.min(full, tallest);
    this.inner.style.height = real + 'px';
    this.el.setAttribute('aria-rowcount', n);
    const view = this.el.clientHeight || 600;
    const top = full > real ? this.el.scrollTop * (full - view) / Math.max(1, real - view) : this.el.scrollTop;
    const shift = this.el.scrollTop - top; // between the real and the scaled position
    const first = Math.max(0, Math.floor(top / this.height) - 8);
    const last = Math.min(n, Math.ceil((top + view) / this.height) + 8);
    for (const [i, el] of this.drawn) {
      if ((i < first || i >= last) && !el.contains(document.activeElement)) { el.remove(); this.drawn.delete(i); }
    }
    for (let i = first; i < last; i++) {
      let el = this.drawn.get(i);
      if (!el) {
        el = this.draw(this.items[i], i);
        el.setAttribute('role', 'row');
        el.setAttribute('aria-rowindex', i + 1);
        this.drawn.set(i, el);
        const next = [...this.drawn.keys()].filter((k) => k > i).sort((a, b) => a - b)[0];
        this.inner.insertBefore(el, next === undefined ? null : this.drawn.get(next));
      }
      el.style.transform = 'translateY(' + (i * this.height + shift) + 'px)';
    }
    if (this.more && last > n - 100) this.more();
  }

  // redraw draws one item again.
  redraw(i) {
    const el = this.drawn.get(i);
    if (!el) return;
    el.remove();
    this.drawn.delete(i);
    this.paint();
  }

  key(e) {
    const step = { ArrowDown: 1, ArrowUp: -1, PageDown: 15, PageUp: -15, Home: -Infinity, End: Infinity }[e.key];
    if (!step || e.target.matches('input:not([type=checkbox])')) return;
    e.preventDefault();
    const now = [...this.drawn].find(([, el]) => el.contains(document.activeElement));
    const i = Math.max(0, Math.min(this.items.length - 1, now ? now[0] + step : 0));
    const y = i * this.height;
    if (this.items.length * this.height <= tallest) {
      if (y < this.el.scrollTop) this.el.scrollTop = y;
      if (y + this.height > this.el.scrollTop + this.el.clientHeight) this.el.scrollTop = y + this.height - this.el.clientHeight;
    }
    this.paint();
    this.drawn.get(i)?.querySelector('a, button')?.focus();
  }
}
