// What changes something: the REST API's own requests, with its refusals. The password stays in this variable, so that no browser
// sends it by itself, for whatever page.
import { make, say } from './words.js';

const byId = id => document.getElementById(id);
const root = new URL('..', import.meta.url);
let authorization = null;

const encode = text => btoa(String.fromCharCode(...new TextEncoder().encode(text)));

const send = (method, path, body, login = authorization) => fetch(new URL(path, root), {
  method, credentials: 'omit', headers: { 'Content-Type': 'application/json', ...(login ? { Authorization: login } : {}) }, body: JSON.stringify(body),
});

function told(text) {
  try { return String(JSON.parse(text).message ?? ''); } catch { return text; }
}

async function carryOut(order, method, path, body) {
  byId('answer').textContent = say('under_way', { order });
  try {
    const answer = await send(method, path, body);
    const text = told(await answer.text());
    byId('answer').textContent = answer.ok ? say('done', { text }) : say('refused', { code: answer.status, text });
  } catch {
    byId('answer').textContent = say('unreachable');
  }
}

function button(kind, member, method, path, body, cost = kind) {
  const made = make('button', { type: 'button', 'data-order': kind, ...(member ? { 'aria-label': `${say(kind)}: ${member}` } : {}) }, say(kind));
  made.onclick = () => {
    byId('confirm-title').textContent = say(`do_${kind}`, { member });
    byId('confirm-cost').textContent = say(`cost_${cost}`, { member });
    byId('confirm-do').textContent = say(kind);
    byId('confirm').querySelector('form').onsubmit = event => {
      event.preventDefault();
      byId('confirm').close();
      carryOut(say(kind), method, path, body);
    };
    byId('confirm').showModal();
  };
  return made;
}

export const allowed = picture => !picture.login || authorization !== null;

export function ordersFor(picture, member) {
  const path = `ui/members/${encodeURIComponent(member.name)}`;
  const restart = button('restart', member.name, 'POST', `${path}/restart`, {});
  if (member.name === picture.leader) return [restart];
  return [button('switchover', member.name, 'POST', 'switchover', { leader: picture.leader, candidate: member.name }, picture.standby_cluster ? 'standby' : 'switchover'), restart,
    button('reinit', member.name, 'POST', `${path}/reinitialize`, {})];
}

export const clusterOrders = picture => [button(picture.pause ? 'resume' : 'pause', '', 'PATCH', 'config', { pause: picture.pause ? null : true })];

export function prepareLogin(changed) {
  const dialog = byId('login'), form = dialog.querySelector('form');
  for (const close of document.querySelectorAll('[data-close]')) close.onclick = () => close.closest('dialog').close();
  byId('account').onclick = () => {
    if (authorization) { authorization = null; byId('answer').textContent = ''; changed(); return; }
    byId('login-problem').textContent = '';
    form.reset();
    dialog.showModal();
  };
  form.onsubmit = async event => {
    event.preventDefault();
    const login = `Basic ${encode(`${form.user.value}:${form.password.value}`)}`;
    try {
      const answer = await send('POST', 'ui/login', {}, login);
      if (!answer.ok) { byId('login-problem').textContent = say('wrong_password', { text: await answer.text() }); return; }
    } catch {
      byId('login-problem').textContent = say('unreachable');
      return;
    }
    authorization = login;
    form.reset();
    dialog.close();
    changed();
  };
}

export function drawAccount(picture) {
  byId('account').hidden = !picture.login;
  byId('account').textContent = authorization ? say('log_out') : say('log_in');
}
