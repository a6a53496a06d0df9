// Parts of all pages: messages, dialogs, forms and menus.

import { h, fill, append, icon, visible } from './dom.js';
import { anyOf, offer } from './rights.js';

// shown returns a name as text that can't be mistaken for another one.
export const shown = (name) => h('bdi', null, visible(name, ''));

export function button(label, onclick, { kind = '', icon: name, small, disabled, title, type = 'button', only } = {}) {
  return h('button', { type, class: ['button', kind, small && 'small', only && 'only'].filter(Boolean).join(' '), onclick, disabled, title: title || (only ? label : null), aria: only ? { label } : {} },
    name && icon(name), only ? null : h('span', null, label));
}

const messages = h('div', { class: 'messages', role: 'status', aria: { live: 'polite' } });

// say shows a message for a moment. An error stays until the user closes it.
export function say(text, { bad, action } = {}) {
  if (!messages.isConnected) document.body.append(messages);
  const top = document.querySelector('dialog[open]:last-of-type');
  (top || document.body).append(messages); // a modal dialog hides the rest of the page, even from screen readers
  if (action) action.addEventListener('click', () => note.remove());
  const note = h('div', { class: 'message' + (bad ? ' bad' : '') }, h('span', null, text), action, button('Close', () => note.remove(), { icon: 'close', only: true, small: true, kind: 'plain' }));
  messages.append(note);
  while (messages.children.length > 4) messages.firstChild.remove();
  if (!bad) setTimeout(() => note.remove(), action ? 12000 : 5000);
}

export const oops = (err) => { if (err.name !== 'AbortError') say(err.message, { bad: true }); };

// dialog opens a modal dialog and returns it. content gets it too, to close it. The browser keeps the focus inside and restores it afterwards.
export function dialog(title, content, { wide, onclose } = {}) {
  const id = 't' + Math.random().toString(36).slice(2);
  const d = h('dialog', { class: wide ? 'wide' : '', aria: { labelledby: id } });
  append(d, [h('header', null, h('h2', { id }, title), button('Close', () => d.close(), { icon: 'close', only: true, kind: 'plain' })), content(d)]);
  d.addEventListener('close', () => {
    if (messages.parentNode === d) document.body.append(messages);
    d.remove();
    if (onclose) onclose();
  });
  document.body.append(d);
  d.showModal();
  const first = d.querySelector('[autofocus], input:not([type=hidden]), select, textarea');
  if (first) first.focus();
  return d;
}

// problemOf describes the first control with an invalid value. The browser's own bubbles cover the help text, which has the rule.
function problemOf(control) {
  const label = (control.labels?.[0]?.textContent || control.getAttribute('aria-label') || 'this field').replace(/[.:]$/, '');
  const help = document.getElementById(control.getAttribute('aria-describedby'))?.textContent;
  if (control.validity.valueMissing) return `Fill in “${label}”.`;
  return `“${label}” is not valid. ${control.validity.patternMismatch && help ? help : control.validationMessage}`;
}

// form returns a form that disables its button while it works, shows errors, and closes its dialog at the end unless work returns true. work gets the values of the fields by name.
export function form(fields, label, work, { dialog: d, kind = 'main', extra, cancel = true } = {}) {
  const problem = h('p', { class: 'problem', role: 'alert' });
  const go = button(label, null, { kind, type: 'submit' });
  const f = h('form', { novalidate: true }, fields, problem, h('footer', null, extra, cancel && d && button('Cancel', () => d.close()), go));
  f.addEventListener('submit', async (e) => {
    e.preventDefault();
    fill(problem);
    for (const c of f.querySelectorAll('[aria-invalid]')) c.removeAttribute('aria-invalid');
    const wrong = [...f.elements].find((c) => c.willValidate && !c.validity.valid);
    if (wrong) {
      fill(problem, problemOf(wrong));
      wrong.setAttribute('aria-invalid', 'true');
      wrong.focus();
      return;
    }
    go.disabled = true;
    try {
      const keep = await work(Object.fromEntries(new FormData(f)), f);
      if (d && keep !== true) d.close();
    } catch (err) {
      fill(problem, err.message);
    } finally {
      go.disabled = false;
    }
  });
  return f;
}

export function field(label, name, { type = 'text', value = '', help, options, rows, ...rest } = {}) {
  const id = 'f' + Math.random().toString(36).slice(2);
  const described = help ? { describedby: id + 'h' } : {};
  let input;
  if (options) {
    input = h('select', { id, name, aria: described, ...rest }, options.map((o) => h('option', { value: o[0], selected: o[0] === value }, o[1])));
  } else if (rows) {
    input = h('textarea', { id, name, rows, spellcheck: 'false', aria: described, ...rest });
    input.value = value;
  } else {
    input = h('input', { id, name, type, value, aria: described, autocomplete: 'off', ...rest });
  }
  return h('div', { class: 'field' }, h('label', { for: id }, label), input, help && h('p', { class: 'help', id: id + 'h' }, help));
}

export function tick(label, name, { checked, help, ...rest } = {}) {
  return h('label', { class: 'tick' }, h('input', { type: 'checkbox', name, checked, ...rest }), h('span', null, label, help && h('small', null, help)));
}

// ask opens a dialog that asks for confirmation. For actions that can't be undone, word is a text that the user must enter.
export function ask(title, text, label, work, { word, kind = 'danger' } = {}) {
  dialog(title, (d) => form([h('p', null, text), word && field(`To confirm, type “${word}”`, 'word', { pattern: word.replace(/[.*+?^${}()|[\]\\]/g, '\\$&'), required: true })],
    label, work, { dialog: d, kind }));
}

// menu is a button with a list of actions. An action with needs (arguments of can) is listed only if the user is allowed to do it. Without any action, the button is hidden.
export function menu(label, items, { icon: name = 'more', kind = 'plain' } = {}) {
  const id = 'm' + Math.random().toString(36).slice(2);
  const list = h('div', { class: 'menu', id, popover: 'auto', role: 'menu' }, items.filter(Boolean).map((i) => offer(h('button', {
    type: 'button', role: 'menuitem', class: i.bad ? 'bad' : '', onclick: () => { list.hidePopover(); i.act(); },
  }, i.icon && icon(i.icon), i.label), ...(i.needs || []))));
  const b = h('button', { type: 'button', class: 'button only ' + kind, popovertarget: id, title: label, aria: { label, haspopup: 'menu' } }, icon(name));
  list.addEventListener('toggle', (e) => {
    if (e.newState !== 'open') return;
    const at = b.getBoundingClientRect();
    list.style.top = Math.min(at.bottom + 4, innerHeight - list.offsetHeight - 8) + 'px';
    list.style.left = Math.max(8, Math.min(at.right - list.offsetWidth, innerWidth - list.offsetWidth - 8)) + 'px';
    list.querySelector('button:not([hidden])')?.focus();
  });
  list.addEventListener('keydown', (e) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[e.key];
    if (!step) return;
    e.preventDefault();
    const all = [...list.children].filter((b) => !b.hidden);
    all[(all.indexOf(document.activeElement) + step + all.length) % all.length].focus();
  });
  const needs = items.filter(Boolean).map((i) => i.needs);
  return offer(h('span', { class: 'menu-holder' }, b, list), ...(needs.every(Boolean) ? [anyOf(...needs)] : []));
}

export async function copy(text, what = 'Copied to the clipboard') {
  try {
    await navigator.clipboard.writeText(text);
  } catch { // browsers allow the clipboard only to pages with TLS or on this machine
    const t = h('textarea', { value: text, class: 'off-screen', aria: { hidden: 'true' } });
    (document.querySelector('dialog[open]') || document.body).append(t);
    t.select();
    document.execCommand('copy');
    t.remove();
  }
  say(what);
}

export const copyable = (text, label = 'Copy') => h('span', { class: 'copyable' }, h('code', null, text), button(label, () => copy(text), { icon: 'copy', only: true, small: true, kind: 'plain' }));

export const empty = (name, title, text, ...actions) => h('div', { class: 'empty' }, icon(name), h('h2', null, title), text && h('p', null, text), h('div', { class: 'row' }, actions));

export const badge = (text, kind = '') => h('span', { class: 'badge ' + kind }, text);

export const card = (title, ...body) => h('section', { class: 'card' }, title && h('h2', null, title), body);

// heading begins a page. note is an element below the title.
export const heading = (title, note, ...actions) => h('div', { class: 'head' }, h('div', null, h('h1', null, title), note), actions);

export const remark = (...text) => h('p', { class: 'quiet' }, text);

// titled is an entry of a list, with small text below its title.
export const titled = (title, ...text) => h('div', null, title, h('br'), h('small', { class: 'quiet' }, text));

// factList shows pairs of a name and a value, except for missing ones.
export const factList = (list) => h('dl', { class: 'facts' }, list.map((f) => f && f[1] && [h('dt', null, f[0]), h('dd', null, f[1])]));

// table is for short lists. rows are arrays of cells.
export function table(caption, head, rows) {
  return h('div', { class: 'scroll', tabindex: '0', role: 'region', aria: { label: caption } }, h('table', null, h('caption', { class: 'off-screen' }, caption),
    h('thead', null, h('tr', null, head.map((c) => h('th', { scope: 'col' }, c)))),
    h('tbody', null, rows.map((r) => h('tr', null, r.map((c) => h('td', null, c)))))));
}

// tabs shows one of several parts. pick gets the name of the selected part.
export function tabs(label, parts, now, pick) {
  const bar = h('div', { class: 'tabs', role: 'tablist', aria: { label } }, parts.map(([name, title]) => h('button', {
    type: 'button', role: 'tab', id: 'tab-' + name, tabindex: name === now ? '0' : '-1', aria: { selected: String(name === now), controls: 'tab-panel' }, onclick: () => pick(name),
  }, title)));
  bar.addEventListener('keydown', (e) => {
    const step = { ArrowRight: 1, ArrowLeft: -1 }[e.key];
    if (!step) return;
    const all = [...bar.children];
    const next = all[(all.indexOf(document.activeElement) + step + all.length) % all.length];
    next.focus();
    next.click();
  });
  return bar;
}

export const panel = (now, ...body) => h('div', { id: 'tab-panel', role: 'tabpanel', aria: { labelledby: 'tab-' + now } }, body);

// every calls fn at an interval while el is in the page and the page is visible, and immediately when the page becomes visible again.
export function every(seconds, el, fn) {
  let last = performance.now();
  let busy = false;
  const look = async () => {
    if (!el.isConnected) {
      clearInterval(timer);
      document.removeEventListener('visibilitychange', back);
      return;
    }
    if (busy || document.hidden) return;
    busy = true;
    last = performance.now();
    try { await fn(); } catch { /* the next call may succeed */ } finally { busy = false; }
  };
  const back = () => (performance.now() - last > seconds * 1000 ? look() : null);
  const timer = setInterval(look, seconds * 1000);
  document.addEventListener('visibilitychange', back);
}
