// What stands around the members: etcd, the poolers and the backups.
import { bytes, clock, make, say } from './words.js';

const OLD_BACKUP = 2 * 86400;  // seconds, as in the alarm

function etcdLine(member) {
  const state = member.healthy == null ? 'etcd_unknown' : !member.healthy ? 'etcd_bad' : member.leader ? 'etcd_leader' : 'etcd_ok';
  return make('li', { 'data-member': member.name }, `${member.name}: `, make('span', { class: member.healthy === false ? 'bad' : '' }, say(state)));
}

const poolerLine = pooler => make('li', {}, `${pooler.id}: ${say(`pooler_${pooler.state}`, pooler)}`,
  pooler.clients == null ? null : make('div', { class: pooler.waiting > 0 ? 'warn' : 'soft' }, say('pooler_load', pooler)));

function backupLines(backup, now) {
  const line = (key, values, kind = '') => make('li', { class: kind }, say(key, values));
  const at = epoch => ({ time: clock(epoch * 1000) });
  const { newest_backup: newest, newest_wal: wal, drill } = backup;
  return [
    backup.problem && make('li', { class: 'bad', lang: 'en' }, backup.problem),
    newest ? line('backup_newest', at(newest), now / 1000 - newest > OLD_BACKUP ? 'warn' : '') : line('backup_none', {}, 'warn'),
    wal && line('backup_wal', at(wal)),
    backup.gaps > 0 && line('backup_gaps', backup, 'bad'),
    backup.bytes != null && line('backup_size', { size: bytes(backup.bytes) }),
    drill?.at && line(drill.ok ? 'drill_ok' : 'drill_failed', at(drill.at), drill.ok ? '' : 'bad'),
  ].filter(Boolean);
}

function list(id, lines) {
  document.getElementById(id).replaceChildren(...(lines?.length ? lines : [make('li', { class: 'soft' }, say(lines ? 'none' : 'unknown'))]));
}

export function drawParts(picture) {
  list('etcd', picture.etcd.length ? picture.etcd.map(etcdLine) : null);
  list('poolers', picture.poolers?.map(poolerLine));
  document.getElementById('backups').parentElement.hidden = !picture.backup;
  list('backups', picture.backup && backupLines(picture.backup, picture.at));
}
