// The members as boxes, those that stream below whom they stream from. A member keeps its box, which glides when its place changes.
import { bytes, has, make, say, stateText } from './words.js';

const HEIGHT = 74, GAP = 46;
const boxes = new Map();
let lines = null, drawing = null, last = null;

export const roleText = member => (member.role && has(`role_${member.role}`) ? say(`role_${member.role}`) : member.role || '–');

function depths(members, leader) {
  const found = new Map();
  const depth = (member, left) => {
    if (member.name === leader) return 0;
    const above = left > 0 && members.find(other => other.name === member.follows);
    return above ? depth(above, left - 1) + 1 : 1;
  };
  for (const member of members) found.set(member.name, depth(member, members.length));
  return found;
}

// On a narrow screen one below the other, moved in by their depth; else a row for each depth.
function places(picture, width) {
  const depth = depths(picture.members, picture.leader);
  const rows = [];
  for (const member of picture.members) (rows[depth.get(member.name)] ??= []).push(member);
  const narrow = width < 200 * Math.max(...rows.map(row => (row ? row.length : 0))) || width < 480;
  const found = new Map();
  let y = 4;
  for (const [level, row] of rows.entries()) {
    if (!row) continue;
    const size = narrow ? width - 8 - 34 * level : Math.min(230, width / row.length - 16);
    row.forEach((member, index) => {
      const x = narrow ? 4 + 34 * level : ((index + 0.5) * width) / row.length - size / 2;
      found.set(member.name, { x, y, size });
      if (narrow) y += HEIGHT + 14;
    });
    if (!narrow) y += HEIGHT + GAP;
  }
  return { found, narrow, height: y - (narrow ? 10 : GAP - 4) };
}

function box(member) {
  if (!boxes.has(member.name)) {
    const group = make('g', {}, make('rect', { height: HEIGHT, rx: 10 }), make('text', { x: 14, y: 25, class: 'name' }),
      make('text', { x: 14, y: 45, class: 'small' }), make('text', { x: 14, y: 63, class: 'small' }));
    boxes.set(member.name, group);
    drawing.append(group);
  }
  return boxes.get(member.name);
}

function line(from, to, narrow) {
  if (narrow) return `M${from.x + 16} ${from.y + HEIGHT}V${to.y + HEIGHT / 2}H${to.x}`;
  const [x0, y0, x1, y1] = [from.x + from.size / 2, from.y + HEIGHT, to.x + to.size / 2, to.y];
  return `M${x0} ${y0}C${x0} ${(y0 + y1) / 2} ${x1} ${(y0 + y1) / 2} ${x1} ${y1}`;
}

export function drawPicture(picture = last) {
  if (!picture || picture.members.length === 0) return;
  last = picture;
  const place = document.getElementById('picture');
  if (!drawing) {
    lines = make('g');
    drawing = make('svg', {}, lines);
    place.append(drawing);
    new ResizeObserver(() => drawPicture()).observe(place);
  }
  const width = Math.max(220, drawing.clientWidth);
  const { found, narrow, height } = places(picture, width);
  drawing.setAttribute('viewBox', `0 0 ${width} ${height}`);
  lines.replaceChildren();
  for (const member of picture.members) {
    const at = found.get(member.name);
    const group = box(member);
    const synced = picture.sync && picture.sync.members.includes(member.name);
    const leads = member.name === picture.leader;
    group.setAttribute('class', `node${leads ? ' leader' : ''}${synced ? ' synced' : ''}${member.answers ? '' : ' gone'}`);
    group.style.transform = `translate(${at.x}px, ${at.y}px)`;
    const [frame, name, role, state] = group.children;
    frame.setAttribute('width', at.size);
    const letters = Math.floor((at.size - 20) / 9);
    name.textContent = member.name.length > letters ? `${member.name.slice(0, letters - 1)}…` : member.name;
    role.textContent = roleText(member);
    const word = member.stalled ? say('stalled') : stateText(member.state);
    state.textContent = leads || member.lag_bytes == null ? word : `${word}, ${bytes(member.lag_bytes)}`;
    if (member.follows && found.has(member.follows)) {
      lines.append(make('path', { d: line(found.get(member.follows), at, narrow), class: `stream${member.stalled || member.lag_bytes > 2 ** 24 ? ' late' : ''}` }));
    }
  }
  for (const [name, group] of boxes) {
    if (!found.has(name)) { group.remove(); boxes.delete(name); }
  }
}
