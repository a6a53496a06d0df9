// The sign-in page, and the dialog after a session has expired. Both use the form of the HTML page, which is visible and accepts input before any script is loaded. Its buttons are disabled
// until they work.

import { h, fill, icon, logo } from './dom.js';
import { call } from './api.js';
import { field, remark, say } from './ui.js';

const first = document.getElementById('door');

const on = (button) => { button.disabled = false; button.classList.remove('soon'); };

// signInForm connects a sign-in form to the server.
function signInForm(f, done) {
  const problem = f.querySelector('.problem');
  const renewed = f.querySelector('.renewed');
  const go = f.querySelector('button');
  f.addEventListener('submit', async (e) => {
    e.preventDefault();
    go.disabled = true;
    fill(problem);
    const body = Object.fromEntries(new FormData(f));
    const send = () => call('POST', 'session', { body: JSON.stringify(body), open: true });
    try {
      const resp = await send().catch((err) => {
        const secret = body.secret.trim();
        if (err.status !== 401 || secret === body.secret) throw err;
        body.secret = secret; // a pasted key often has a space or a tab at the end
        return send();
      });
      f.elements.secret.value = '';
      done(await resp.json());
    } catch (err) {
      fill(problem, err.message);
      if (err.status === 409) {
        if (!renewed.firstChild) fill(renewed, field('New password', 'new_password', { type: 'password', autocomplete: 'new-password', required: true }));
        renewed.querySelector('input').focus();
      } else {
        f.elements.secret.select();
      }
    } finally {
      go.disabled = false;
    }
  });
  on(go);
}

// elsewhere connects the buttons of identity providers, if there are any. go gets the address of the provider's login page.
function elsewhere(box, aside, go) {
  for (const b of box?.querySelectorAll('button') || []) {
    const problem = box.querySelector('.problem');
    b.addEventListener('click', async () => {
      fill(problem);
      const other = aside && open('', '_blank'); // immediately: browsers block windows that open later
      try {
        const page = location.origin + location.pathname.replace(/[^/]*$/, '');
        const at = (await (await call('POST', 'login', { body: JSON.stringify({ name: b.dataset.login, page, aside }), open: true })).json()).url;
        go(at, other);
      } catch (err) {
        if (other) other.close();
        fill(problem, err.message);
      }
    });
    on(b);
  }
}

const comeBack = {
  refused: 'The identity provider denied access, or you canceled. Try again, or sign in with an access key.',
  stale: 'This login has expired or was started in another browser. Try again.',
  away: 'The identity provider is not available. Try again later, or sign in with an access key.',
  unknown: 'You don’t have access to this store. Ask your administrator for access.',
};

// cameBack reports whether the browser returns from an identity provider, and the result, which it removes from the address.
export function cameBack() {
  const how = new URLSearchParams(location.search).get('login');
  const place = sessionStorage.getItem('place');
  if (how) history.replaceState(null, '', location.pathname + (place || location.hash));
  else if (place && !location.hash) location.hash = place;
  sessionStorage.removeItem('place');
  return { how, back: how !== null || place !== null };
}

// signedInAside is the page of a window that was opened only for a login.
export const signedInAside = () => h('main', { class: 'door' }, h('div', { class: 'door-card' }, logo(56),
  h('h1', null, 'You are signed in'), remark('Close this window and continue in the other one.')));

// hint tells the server how to send the first page: 'known' hides the form from users who have signed in or return from a login, 'theme' sets the colors. It contains no secret and grants no
// permission.
export const hint = (name, value, seconds) => { document.cookie = 'cairn-' + name + '=' + value + '; max-age=' + Math.round(seconds) + '; samesite=lax'; };

// hidden reports whether the server has hidden the form.
export const hidden = () => first.hidden;

// signInPage starts the sign-in page. It keeps what the user has already typed, and the focus.
export function signInPage(done) {
  const f = first.querySelector('form');
  signInForm(f, done);
  elsewhere(first.querySelector('.elsewhere'), false, (url) => {
    sessionStorage.setItem('place', location.hash);
    hint('known', 1, 600);
    location.href = url;
  });
  first.hidden = false;
  if (!first.contains(document.activeElement)) f.elements.name.focus();
}

// tellHow shows the result of a failed login on the sign-in page.
export function tellHow(how) {
  if (comeBack[how]) first.querySelector('.elsewhere, form').before(h('p', { class: 'note', role: 'alert' }, comeBack[how]));
}

// copy returns an unused copy of a part of the sign-in page.
function copy(selector) {
  const el = first.querySelector(selector)?.cloneNode(true);
  for (const used of el?.querySelectorAll('.problem, .renewed') || []) fill(used);
  return el;
}

// again opens one dialog, however many requests were denied because the session has expired. It resolves with the user who signed in.
let waiting = null;
export function again(name) {
  waiting ||= new Promise((resolve) => {
    let timer = 0;
    const done = (who) => { // not in the dialog's close event, which a window behind another one does not get
      clearInterval(timer);
      waiting = null;
      d.close(); // which restores the focus
      d.remove();
      resolve(who);
    };
    const look = async () => { // the user signs in in another window
      const me = await (await call('GET', 'session', { open: true })).json();
      if (me.name && d.isConnected) done(me);
    };
    const go = (url, other) => {
      hint('known', 1, 600);
      if (other) other.location = url; else say('The browser blocked the login window. Allow pop-ups for this page, or sign in with an access key.', { bad: true });
      timer ||= setInterval(() => look().catch(() => {}), 1000);
    };
    const f = copy('form');
    f.reset(); // the copy contains what the user typed
    f.elements.name.value = name;
    f.elements.name.autofocus = !name;
    f.elements.secret.autofocus = !!name;
    const box = copy('.elsewhere');
    const d = h('dialog', { aria: { labelledby: 'again' } }, h('header', null, h('h2', { id: 'again' }, icon('lock'), ' Your session has expired')),
      h('p', null, 'Sign in again to continue. Your input is still there.'), box, f);
    elsewhere(box, true, go);
    signInForm(f, done);
    d.addEventListener('cancel', (e) => e.preventDefault());
    d.addEventListener('close', () => { if (d.isConnected) d.showModal(); }); // some browsers close it anyway
    document.body.append(d);
    d.showModal();
  });
  return waiting;
}
