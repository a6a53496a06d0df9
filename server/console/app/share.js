// Share links: anyone with a link can open a file or a folder without signing in, until the link expires.

import { h, fill } from './dom.js';
import { call } from './api.js';
import { button, copy, dialog, field, form, oops, remark, say, shown, titled } from './ui.js';
import { when } from './format.js';

const day = 86400;
const spans = [[3600, '1 hour'], [day, '1 day'], [7 * day, '1 week'], [30 * day, '1 month'], [0, 'Until a date']];
const ask = async (method, path, body) => (await call(method, path, body && { body: JSON.stringify(body) })).json();
const local = /^(localhost|127\.|\[::1\])/;

// refresher returns a function that requests all links and passes them to show, or the error to fail. Only the newest request counts,
// because an earlier one may be answered later, and lack a link or contain a revoked one.
function refresher(show, fail) {
  let newest = 0;
  return () => {
    const own = ++newest;
    ask('GET', 'links').then((all) => own === newest && show(all), (err) => own === newest && fail(err));
  };
}

// share opens a dialog for a link to an object, or to all objects whose names begin with key if it is a folder.
export function share(bucket, key, folder) {
  const result = h('div', { role: 'status' });
  const soonest = new Date(Date.now() + day * 1000).toISOString().slice(0, 10);
  const date = field('Expiration date', 'date', { type: 'date', value: new Date(Date.now() + 7 * day * 1000).toISOString().slice(0, 10), min: soonest });
  date.hidden = true;
  const list = h('div');
  let newest; // the ID of the link in result
  const emphasize = (create) => result.closest('form').querySelector('[type=submit]').classList.toggle('main', create);
  const refresh = refresher((all) => {
    if (newest && !all.some((l) => l.id === newest)) { // it was revoked
      newest = null;
      fill(result);
      emphasize(true);
    }
    fill(list, active(all.filter((l) => l.bucket === bucket && l.key === key), refresh, 'Active links'));
  }, oops);
  refresh();
  dialog(folder ? 'Share folder' : 'Share file', () => [
    h('p', null, folder ? 'Anyone with the link can see and download all files in this folder, without signing in. That includes files that are added later.' : 'Anyone with the link can see and download this file, without signing in. If the file is replaced, the link shows the new one.'),
    form([field('Link expires after', 'seconds', { value: String(7 * day), options: spans.map(([s, t]) => [String(s), t]), onchange: (e) => { date.hidden = e.target.value !== '0'; } }), date, result], 'Create link', async (v) => {
      const until = v.seconds === '0' ? new Date(v.date + 'T23:59:59') : new Date(Date.now() + v.seconds * 1000);
      if (isNaN(until)) throw new Error('Choose an expiration date.');
      const made = await ask('POST', 'links', { bucket, key, folder: !!folder, until });
      // It includes the path prefix of a proxy.
      const url = new URL(made.path, location.href.split(/[?#]/)[0]).href;
      const box = h('input', { readonly: true, value: url, id: 'share-link', aria: { label: 'Share link' }, onfocus: (e) => e.target.select() });
      fill(result, h('div', { class: 'row link-row' }, box, button('Copy link', () => copy(url, 'Link copied'), { icon: 'copy', kind: 'main' })), h('p', { class: 'help' }, `Expires ${when(made.until)}.`,
        made.renewed ? ' It pauses if you do not sign in for 7 days.' : ' It also ends with your key or password.',
        local.test(location.hostname) && ` Only this computer can open it, because the address is ${location.hostname}. To share with others, open the console by the name of the server.`));
      newest = made.id;
      emphasize(false);
      refresh();
      return true;
    }, {}), list]);
}

// active lists links, each with a button that revokes it.
function active(links, refresh, title) {
  if (!links.length) return title ? null : remark('There are no active links. To create one, select a file or folder and choose Share.');
  return [title && h('h3', null, title), h('ul', { class: 'plain-list' }, links.map((l) => h('li', null,
    titled(h('strong', null, shown(l.bucket + '/' + l.key)), `Expires ${when(l.until)} · created ${when(l.created)} by ${l.by.split(/[:/]/).at(-1)}`,
      l.suspended && ` · suspended: its creator ${l.renewed ? 'has not signed in for 7 days' : 'or their key is disabled or has expired'}`),
    button('Revoke', async () => {
      try { await ask('DELETE', 'links/' + l.id); say('Link revoked'); refresh(); } catch (err) { oops(err); }
    }, { small: true, kind: 'danger' }))))];
}

// allLinks opens a list of all active links.
export function allLinks() {
  const list = h('div', null, remark('Loading…'));
  const refresh = refresher((all) => fill(list, active(all, refresh)), (err) => fill(list, h('p', { class: 'problem' }, err.message)));
  refresh();
  dialog('Share links', (d) => [list, h('footer', null, button('Close', () => d.close()))], { wide: true });
}
