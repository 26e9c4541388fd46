// Transactions and lag over time, one line a member. Kept in the page from the moment it was opened.
import { bytes, make, say, seconds } from './words.js';

const SPAN = 300000, LEAST_SPAN = 60000, HEIGHT = 124, TOP = 22, BOTTOM = HEIGHT - 20;
const MEAN_OF = 4000;  // backends report their counts about once a second, each at its own moment
const UNSEEN = 8000;  // without a picture for so long the page was hidden or cut off
const points = new Map();  // member: [{at, bytes, seconds, rate, counted}]
const caughtUp = new Map();  // member: when it last had everything

// Not over a gap, nor over a crash or a reset, after which PostgreSQL counts from 0.
function rateOf(all, counted) {
  let first = counted;
  for (let index = all.length - 1; first && index >= 0 && counted.at - first.at < MEAN_OF; index--) {
    const earlier = all[index].counted;
    if (!earlier || earlier.count > first.count || earlier.at > first.at) break;
    first = earlier;
  }
  return first && counted.at > first.at ? (1000 * (counted.count - first.count)) / (counted.at - first.at) : null;
}

export function keep(picture) {
  for (const member of picture.members) {
    // Members tell how old the last transaction is that they replayed, which is long ago where nobody writes.
    if (member.lag_bytes === 0) caughtUp.set(member.name, picture.at);
    const since = caughtUp.get(member.name);
    if (member.lag_seconds != null && since) member.lag_seconds = Math.min(member.lag_seconds, (picture.at - since) / 1000);
    if (!points.has(member.name)) points.set(member.name, []);
    const all = points.get(member.name);
    if (picture.at - all.at(-1)?.at > UNSEEN) all.push({ at: picture.at });
    const lag = member.name === picture.leader ? {} : { bytes: member.lag_bytes, seconds: member.lag_seconds };
    all.push({ at: picture.at, ...lag, counted: member.transactions, rate: rateOf(all, member.transactions) });
  }
  for (const [name, all] of points) {
    while (all.length > 0 && all[0].at < picture.at - SPAN) all.shift();
    if (all.length === 0) points.delete(name);
  }
}

// The runs of points that have this value. A gap between runs is left empty.
function runsOf(all, what) {
  const runs = [[]];
  for (const point of all) {
    if (point[what] != null) runs.at(-1).push(point);
    else runs.push([]);
  }
  return runs.filter(run => run.length > 0);
}

function chart(what, text, least, picture, width) {
  const names = [...points.keys()].sort(), all = [...points.values()].flat();
  const most = Math.max(least, ...all.map(point => point[what] ?? 0));
  const span = Math.max(LEAST_SPAN, ...all.map(point => picture.at - point.at));
  const x = point => (width * (1 - (picture.at - point.at) / span)).toFixed(1);
  const y = point => (BOTTOM - ((BOTTOM - TOP) * point[what]) / most).toFixed(1);
  const line = run => `M${run.map(point => `${x(point)},${y(point)}`).join('L')}`;
  const area = run => `${line(run)}V${BOTTOM}H${x(run[0])}Z`;
  const tint = name => `tint-${names.indexOf(name) % 6}`;
  const paths = (kind, shape) => names.map(name => make('path', { class: `${kind} ${tint(name)}`, d: runsOf(points.get(name), what).map(shape).join('') }));
  const now = name => (what !== 'rate' && name === picture.leader ? say('role_leader') : text(points.get(name).at(-1)[what]));
  return [
    make('svg', { viewBox: `0 0 ${width} ${HEIGHT}`, role: 'img', 'aria-label': `${say(what)}: ${names.map(name => `${name} ${now(name)}`).join(', ')}` },
      ...[TOP, BOTTOM].map(level => make('line', { class: 'grid', x1: 0, x2: width, y1: level, y2: level })),
      make('text', { class: 'small', x: 0, y: 14 }, text(most)),
      make('text', { class: 'small', x: 0, y: HEIGHT - 4 }, `−${seconds(span / 1000)}`),
      make('text', { class: 'small', x: width, y: HEIGHT - 4, 'text-anchor': 'end' }, say('now')),
      ...paths('area', area), ...paths('curve', line)),
    make('ul', { class: 'legend' }, ...names.map(name => make('li', { 'data-member': name }, make('i', { class: tint(name) }), `${name} `, make('b', {}, now(name))))),
  ];
}

const whole = count => (count == null ? say('unknown') : String(Math.round(count)));

export function drawCurves(picture) {
  for (const [what, text, least] of [['rate', whole, 10], ['bytes', bytes, 1024], ['seconds', seconds, 1]]) {
    const place = document.getElementById(what);
    place.replaceChildren(...chart(what, text, least, picture, Math.max(220, place.clientWidth)));
  }
}
