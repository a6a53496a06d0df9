// The frame around all pages: navigation, the signed-in user, and the page that the address names.

import { h, fill, icon, logo } from './dom.js';
import { call, onExpired } from './api.js';
import { button, oops, say } from './ui.js';
import { link, me } from './route.js';
import { offer, setRootAccess } from './rights.js';
import { again, cameBack, hidden, hint, signedInAside, signInPage, tellHow } from './signin.js';

// Pages are loaded when the user first opens them. The last part is the permission that a page needs.
const pages = {
  buckets: ['Buckets', 'bucket', () => import('./buckets.js')],
  usage: ['Usage', 'usage', () => import('./usage.js'), 'cairn:GetUsage'],
  limits: ['Limits', 'limits', () => import('./limits.js'), 'cairn:GetLimits'],
  reports: ['Reports', 'file', () => import('./reports.js'), 'cairn:GetUsageReport'],
  store: ['Store', 'store', () => import('./store.js'), 'cairn:GetStatus'],
  traffic: ['Traffic', 'traffic', () => import('./traffic.js'), 'cairn:GetStatus'],
  alarms: ['Alarms', 'alarm', () => import('./alarms.js'), 'cairn:GetAlarms'],
  events: ['Events', 'events', () => import('./events.js'), 'cairn:GetEvents'],
  replication: ['Replication', 'copy', () => import('./replication.js'), 'cairn:GetReplication'],
  backup: ['Backup', 'history', () => import('./backup.js'), 'cairn:ExportKeys'],
  import: ['Import', 'download', () => import('./import.js'), 'cairn:GetImport'],
  users: ['Users', 'users', () => import('./users.js'), 'cairn:GetUsers'],
  logins: ['Company logins', 'lock', () => import('./logins.js'), 'cairn:GetGroupMappings'],
  b: ['', '', () => import('./objects.js')],
  history: ['', '', () => import('./history.js')],
  settings: ['', '', () => import('./settings.js')],
};

const who = h('div', { class: 'who-name' });
const content = h('main', { id: 'content', tabindex: '-1' });

function place() {
  const [path, search] = location.hash.replace(/^#\/?/, '').split('?');
  const [page, name] = path.split('/');
  return { page: me.status_only ? 'store' : pages[page] ? page : 'buckets', name: decodeURIComponent(name || ''), params: Object.fromEntries(new URLSearchParams(search || '')) };
}

let shownPage = '';
let turn = 0;
async function show() {
  const at = place();
  const mine = ++turn;
  for (const a of document.querySelectorAll('nav a')) {
    const here = a.dataset.page === at.page || a.dataset.page === 'buckets' && !pages[at.page][0];
    if (here) a.setAttribute('aria-current', 'page'); else a.removeAttribute('aria-current');
  }
  document.body.classList.remove('nav-open');
  content.setAttribute('aria-busy', 'true');
  try {
    const module = await pages[at.page][2]();
    if (mine !== turn) return;
    const key = at.page + '/' + at.name;
    const el = await module.page(at, key === shownPage ? content.firstElementChild : null);
    if (mine !== turn) return;
    if (el && el !== content.firstElementChild) {
      const tab = document.activeElement?.matches('[role=tab], [role=switch]') && document.activeElement.id;
      fill(content, el);
      const title = content.querySelector('h1');
      document.title = title ? `${title.textContent} · cairn` : 'cairn';
      if (tab && document.getElementById(tab)) document.getElementById(tab).focus();
      else if (shownPage) { content.focus({ preventScroll: true }); scrollTo(0, 0); }
    }
    shownPage = key;
  } catch (err) {
    if (mine !== turn) return;
    shownPage = '';
    fill(content, h('div', { class: 'page' }, h('h1', null, err.status === 403 ? 'You don’t have access to this page' : 'Can’t show this page'), h('p', null, err.message),
      h('div', { class: 'row' }, button('Try again', show, { icon: 'refresh' }), err.status === 503 ? offer(h('a', { class: 'button', href: link('store') }, 'Show the store'), 'cairn:GetStatus') : at.page !== 'buckets' && h('a', { class: 'button', href: link('buckets') }, 'Show my buckets'))));
  } finally {
    if (mine === turn) content.removeAttribute('aria-busy');
  }
}

const themes = { auto: 'light dark', light: 'light', dark: 'dark' };
function theme(name) {
  const now = name || localStorage.getItem('theme') || 'auto';
  document.documentElement.style.colorScheme = themes[now];
  localStorage.setItem('theme', now);
  hint('theme', now, 3e7);
  return now;
}

function frame() {
  const next = () => { const order = Object.keys(themes); say({ auto: 'Colors: same as your system', light: 'Colors: light', dark: 'Colors: dark' }[theme(order[(order.indexOf(theme()) + 1) % 3])]); };
  const items = Object.entries(pages).filter(([name, p]) => (me.status_only ? name === 'store' : p[0])).map(([name, [title, sign, , need]]) => offer(h('li', null, h('a', { href: link(name), data: { page: name } }, icon(sign), h('span', null, title),
    name === 'alarms' && h('span', { class: 'bubble', id: 'alarm-count', hidden: true }))), ...(need ? [need] : [])));
  return [
    h('a', { class: 'skip', href: '#content', onclick: (e) => { e.preventDefault(); content.focus(); } }, 'Skip to content'),
    h('header', { class: 'side' },
      h('div', { class: 'brand' }, logo(26), h('strong', null, 'cairn'),
        button('Menu', () => document.body.classList.toggle('nav-open'), { icon: 'menu', only: true, kind: 'plain menu-button' })),
      h('nav', { aria: { label: 'Pages' } }, h('ul', null, items)),
      h('div', { class: 'who' },
        who,
        button('Change colors', next, { icon: 'sun', only: true, kind: 'plain' }),
        button('Sign out', signOut, { icon: 'out', only: true, kind: 'plain' }))),
    content,
  ];
}

async function signOut() {
  try { await call('DELETE', 'session', { open: true }); } catch (err) { oops(err); return; }
  location.hash = '';
  forget();
}

function forget() {
  localStorage.removeItem('who');
  hint('known', '', 0);
  location.reload();
}

// known stores the signed-in user until the session expires, so that the next view need not wait for the server. If another user has signed in, the page reloads. The server checks the
// permissions of each request.
function known(now) {
  localStorage.setItem('who', JSON.stringify(now));
  hint('known', 1, (new Date(now.until) - Date.now()) / 1000);
  if (me.arn && (me.arn !== now.arn || me.status_only !== now.status_only)) { location.reload(); return; }
  Object.assign(me, now);
  setRootAccess(me.root && me.account === 'root' && !me.status_only);
  who.title = me.arn;
  fill(who, h('strong', null, me.name), h('small', null, me.status_only ? 'Status only' : me.root ? 'Full access' : me.account === 'root' ? 'User' : `User in account ${me.account}`));
}

function enter(now) {
  known(now);
  onExpired(async () => known(await again(me.root ? '' : me.name)));
  fill(document.body, frame());
  addEventListener('hashchange', show);
  show().then(() => import('./alarms.js')).then((m) => m.watch(document.getElementById('alarm-count'))).then(restOfPages).catch(() => {});
}

// restOfPages loads the other pages in the background.
const restOfPages = () => { for (const [, , load] of Object.values(pages)) load().catch(() => {}); };

function remembered() {
  try {
    const who = JSON.parse(localStorage.getItem('who'));
    return new Date(who.until) > new Date() ? who : null;
  } catch { return null; }
}

// begin immediately shows the page for the stored user, and corrects it after the server's response. The sign-in form works before anything else is loaded.
async function begin() {
  const asks = !hidden();
  if (asks) signInPage(enter);
  theme();
  const { how, back } = cameBack();
  const who = !asks && !back && remembered();
  if (who) enter(who);
  try {
    const now = await (await call('GET', 'session', { open: true })).json();
    if (now.name && how === 'aside') fill(document.body, signedInAside());
    else if (now.name) { if (me.arn) known(now); else enter(now); }
    else if (who) forget();
    else if (!me.arn) { // and no one has signed in in the meantime
      hint('known', '', 0);
      if (!asks) signInPage(enter);
      tellHow(how);
    }
  } catch (err) {
    if (who && err.status === 503) forget(); // the node has no majority, and root can sign in again
    if (!asks && !who) signInPage(enter);
    oops(err);
  }
}

begin();
