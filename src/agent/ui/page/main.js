// Listens to one member while somebody looks, and shows each picture that it sends.
import { drawCurves, keep } from './curves.js';
import { drawFilm, fetchFilm } from './film.js';
import { allowed, clusterOrders, drawAccount, ordersFor, prepareLogin } from './orders.js';
import { drawParts } from './parts.js';
import { drawPicture, roleText } from './picture.js';
import { bytes, clock, make, say, seconds, speak, switchLanguage } from './words.js';

const SILENT = 6000;  // a picture comes every second
const byId = id => document.getElementById(id);
let events = null, picture = null, heard = Date.now(), filmShown = null, shownOrders = '';

function put(id, text, kind = '') {
  const element = byId(id);
  // A screen reader says again what is written again.
  if (element.textContent !== text) element.textContent = text;
  element.className = kind;
}

function drawHead() {
  byId('scope').textContent = picture.scope;
  document.title = `${picture.scope} – pgdba`;
  const word = picture.healthy ? 'healthy' : picture.serves ? 'degraded' : picture.stale ? 'cut_off' : 'unhealthy';
  put('health', say(word), { healthy: 'good', degraded: 'warn', unhealthy: 'bad', cut_off: 'bad' }[word]);
  const { leader, leader_since: since } = picture;
  put('since', !leader ? say(picture.stale ? 'leader_unknown' : 'nobody_leads') : since ? say('leads_since', { leader, time: clock(since) }) : say(picture.standby_cluster ? 'leads_standby' : 'leads', { leader }));
  const notes = [picture.stale && say('stale', picture), picture.pause && say('paused'), picture.scheduled_switchover && say('scheduled', { time: clock(picture.scheduled_switchover) })].filter(Boolean);
  byId('problems').replaceChildren(...notes.map(note => make('li', {}, note)), ...[...picture.problems, ...picture.warnings].map(text => make('li', { lang: 'en' }, text)));
  put('source', say('source', { member: picture.member, time: clock(picture.at) }));
}

function lagText(member) {
  if (member.name === picture.leader) return '';
  return member.lag_bytes == null ? say('unknown') : `${bytes(member.lag_bytes)}, ${seconds(member.lag_seconds)}`;
}

// Buttons are only made anew when other ones are due, so that one under a finger or with the focus stays.
function drawMembers() {
  const may = allowed(picture);
  const state = JSON.stringify([document.documentElement.lang, may, picture.leader, picture.pause, picture.members.map(member => [member.name, member.answers])]);
  const rows = byId('members');
  if (state !== shownOrders) {
    shownOrders = state;
    rows.replaceChildren(...picture.members.map(member => make('tr', { 'data-member': member.name }, make('th', { scope: 'row' }, member.name),
      ...['role', 'state', 'follows', 'lag', 'timeline'].map(what => make('td', { 'data-what': what })))));
    const reached = picture.members.filter(member => member.answers);
    byId('orders').replaceChildren(...(may ? [...reached.map(member => make('li', { 'data-member': member.name }, make('b', {}, member.name), ...ordersFor(picture, member))),
      make('li', {}, make('b', {}, picture.scope), ...clusterOrders(picture))] : []));
  }
  picture.members.forEach((member, index) => {
    const [, role, mood, follows, lag, timeline] = rows.children[index].children;
    role.textContent = roleText(member);
    mood.textContent = [member.state, member.stalled && say('stalled'), member.pending_restart && say('pending')].filter(Boolean).join(', ');
    if (member.situation && !['leads', 'follows', 'paused'].includes(member.situation)) mood.textContent += ` (${member.situation.replaceAll('_', ' ')})`;
    mood.className = member.answers && !member.stalled ? '' : 'bad';
    follows.textContent = member.follows ?? '';
    lag.textContent = lagText(member);
    timeline.textContent = member.timeline ?? '';
  });
  put('sync', picture.stale ? '' : picture.standby_cluster ? say(picture.standby_cluster.source ? 'standby_of' : 'standby', picture.standby_cluster)
    : picture.sync && picture.sync.members.length > 0 ? say('sync', { needed: picture.sync.needed, members: picture.sync.members.join(', ') }) : say('no_sync'));
}

function draw() {
  if (!picture) return;
  drawHead();
  drawAccount(picture);
  drawPicture(picture);
  drawMembers();
  drawCurves(picture);
  drawParts(picture);
}

function drawLost() {
  const lost = Date.now() > heard + SILENT && events !== null;
  if (!lost) { byId('lost').hidden = true; return; }
  if (!byId('lost').hidden) return;
  byId('lost').hidden = false;
  if (!picture) { put('lost', say('connecting')); return; }
  const others = picture.members.filter(member => member.name !== picture.member && /^https?:/.test(member.api_url ?? ''));
  byId('lost').replaceChildren(say('lost', { member: picture.member, time: clock(heard) }),
    ...others.map(member => make('a', { href: new URL('/ui', member.api_url).href }, member.name)));
}

function listen() {
  events = new EventSource(new URL('events', import.meta.url));
  events.onmessage = message => {
    picture = JSON.parse(message.data);
    heard = Date.now();
    keep(picture);
    draw();
    drawLost();
    if (filmShown !== picture.films) {
      filmShown = picture.films;
      fetchFilm().catch(() => { filmShown = null; });
    }
  };
  events.onerror = () => {
    // The browser connects again by itself after an interruption, but not after a refusal.
    if (events?.readyState === EventSource.CLOSED) setTimeout(() => { if (events?.readyState === EventSource.CLOSED) listen(); }, 3000);
  };
}

// Nobody looks at a hidden page, so it costs the member nothing.
function look() {
  if (document.hidden) { events?.close(); events = null; } else if (!events) { heard = Date.now(); listen(); }
}

const drawAll = () => { draw(); drawFilm(); byId('language').textContent = say('language'); };
byId('language').onclick = () => { switchLanguage(); drawAll(); };
speak();
prepareLogin(draw);
drawAll();
document.addEventListener('visibilitychange', look);
look();
setInterval(drawLost, 1000);
