// Every word of the page, in both languages. {name} is filled in. Problems and refusals are in conditions.js.
const words = {
  en: {
    language: '中文', members: 'Members', member: 'Member', role: 'Role', state: 'State', follows: 'Streams from', lag: 'Lag',
    timeline: 'Timeline', rate: 'Transactions per second', now: 'now', film_title: 'Leader changes',
    no_film: 'This member has not observed any leader changes.', etcd: 'etcd', poolers: 'Poolers', user: 'User', password: 'Password', cancel: 'Cancel',
    log_in: 'Log in', log_out: 'Log out', login_what: 'Use the REST API credentials. The password stays in this page until it is closed.',
    wrong_password: 'Login failed: {text}',
    health_healthy: 'healthy', health_paused: 'paused', health_degraded: 'degraded', health_critical: 'critical', health_unknown: 'unknown',
    paused: 'Paused: automatic failover is disabled.', leads_since: '{leader} has been the leader since {time}', leads: '{leader} is the leader',
    nobody_leads: 'no leader', scheduled: 'A switchover is scheduled at {time}.', source: 'Reported by {member}, {time}',
    lost: '{member} has not responded since {time}, so the cluster status is unknown.', other_members: 'Open this page on another member:',
    no_status: 'The member does not respond.', refused: 'No status is available: {text}', refused_too_many_pages: 'No status is available: {text}',
    connecting: 'Connecting …', bytes: 'Lag in bytes', seconds: 'Lag in seconds', unknown: 'unknown', none: 'none',
    sync: 'A commit waits for {needed} of: {members}.', no_sync: 'Commits do not wait for a replica.',
    standby: 'This standby cluster is read-only.', standby_of: 'This standby cluster is read-only. WAL source: {source}.', leads_standby: '{leader} is the standby leader',
    why_standby: 'new standby leader', why_promotion: 'the cluster was promoted', took_standby: 'the election took about {seconds} s',
    step_serves_reads: '{who} accepts read-only connections', cost_standby: 'Transactions that run on the standby leader through the pooler are interrupted.',
    role_leader: 'leader', role_primary: 'primary without the lock', role_standby_leader: 'standby leader', role_quorum_standby: 'replica, in the sync set',
    role_sync_standby: 'replica, synchronous', role_replica: 'replica', pending: 'restart pending', stalled: 'stalled',
    etcd_leader: 'leader', etcd_ok: 'ok', etcd_bad: 'not responding', etcd_unknown: 'cannot be checked from this member',
    pooler_open: 'open', pooler_holding: 'holding {held} clients', pooler_drained: 'holding {held} clients, no active transactions',
    pooler_load: 'clients: {clients}, waiting: {waiting}', leader_unknown: 'leader unknown to this member',
    stale: '{member} cannot reach etcd: the member is isolated, or etcd has no quorum. Other members may have newer information.',
    backups: 'Backups', backup_newest: 'newest: {time}', backup_none: 'no backup is known', backup_wal: 'WAL up to {time}', backup_gaps: 'gaps in the WAL: {gaps}',
    backup_size: '{size} in total', drill_ok: 'restore test passed: {time}', drill_failed: 'restore test failed: {time}',
    pause: 'Pause', resume: 'Resume', switchover: 'Switch over', restart: 'Restart', reinitialize: 'Reinitialize',
    do_switchover: 'Make {member} the leader?', cost_switchover: 'Clients of the pooler wait for about a second and see no error. Other clients are disconnected and must reconnect.',
    no_loss: 'No acknowledged write is lost.',
    do_restart: 'Restart PostgreSQL on {member}?', cost_restart: 'Its connections will be closed. If it is the leader, writes are unavailable until the restart completes.',
    do_reinitialize: 'Delete the data of {member} and clone it again?', cost_reinitialize: 'All of its data is deleted and copied from another member. The duration depends on the data size. Until it completes, the cluster has one less copy of the data.',
    do_pause: 'Pause the cluster?', cost_pause: 'Agents will not start or stop PostgreSQL automatically. If the leader fails, writes are unavailable until you resume the cluster.',
    do_resume: 'Resume?', cost_resume: 'Automatic failover will be enabled again.',
    checking: 'Checking the cluster …', check_failed: 'The check failed, so the action is not available: {text}', no_response: 'the member did not respond',
    not_possible: 'This is not possible now:', new_warning: 'Nothing was done, because there is a new warning:', anyway: '{action} anyway',
    action_restart: 'The restart of {member}', action_reinitialize: 'The reinitialization of {member}', action_switchover: 'The switchover to {member}',
    action_pause: 'Pausing the cluster', action_resume: 'Resuming the cluster', result_running: '{action} is in progress …', result_state: 'State: {state}.',
    result_failed: '{action} failed:', result_other_leader: '{action} failed: {leader} became the leader.',
    result_unanswered: '{action} received no response, and may be in progress …',
    result_unconfirmed: '{action} was not seen to complete in time. It may still complete; check the status and the logs.',
    done_restart: '{member} was restarted and returned to service.', done_reinitialize: '{member} was reinitialized and began to replicate.', done_switchover: '{member} became the leader.',
    done_pause: 'The cluster was paused.', done_resume: 'The cluster was resumed.',
    why_failover: '{from} became unavailable', why_switchover: 'planned switchover', why_handover: '{from} stopped',
    why_lease: 'the lease of {from} expired', why_return: '{to} returned as the leader', why_recovery: 'recovery of the cluster', why_keys: 'the etcd keys were restored',
    outage_unknown: 'The duration of the outage is not known. It can have begun before the first step.',
    took: 'clients waited about {seconds} s for writes', never: 'the new leader never accepted connections', before_film: 'occurred before this member started monitoring, or while it was down',
    step_suspects: '{who} suspects a leader failure: {text}', step_trusts: '{who} no longer suspects a leader failure', step_drains: '{who} prepares to hand over to {text}; poolers hold their clients',
    step_stopped: '{who} is stopped', step_called_off: 'canceled: {text}', step_lets_go: '{who} releases the leader lock', step_lease_ended: 'the lease of {who} expired without renewal',
    step_promises: '{who} promises to acknowledge no more WAL from the old leader; its position is {text}', step_takes_over: '{who} takes over', step_serves: '{who} accepts connections; writes resume',
  },
  zh: {
    language: 'English', members: '成员', member: '成员', role: '角色', state: '状态', follows: '复制来源', lag: '延迟',
    timeline: '时间线', rate: '每秒事务数', now: '现在', film_title: '主库变更记录',
    no_film: '该成员尚未记录到主库变更。', etcd: 'etcd', poolers: '连接池', user: '用户名', password: '密码', cancel: '取消',
    log_in: '登录', log_out: '退出登录', login_what: '请使用 REST API 的用户名和密码。密码只保存在本页面中，关闭页面即失效。',
    wrong_password: '登录失败：{text}',
    health_healthy: '正常', health_paused: '已暂停', health_degraded: '存在问题', health_critical: '严重故障', health_unknown: '状态未知',
    paused: '已暂停：主库故障时不会自动切换。', leads_since: '{leader} 自 {time} 起为主库', leads: '{leader} 为主库',
    nobody_leads: '当前没有主库', scheduled: '已计划在 {time} 切换主库。', source: '数据来自 {member}，{time}',
    lost: '{member} 自 {time} 起没有响应，集群状态未知。', other_members: '可在其他成员上打开同一页面：',
    no_status: '该成员没有响应。', refused: '无法获取状态：{text}', refused_too_many_pages: '该成员上打开的页面过多，请改用其他成员。',
    connecting: '正在连接……', bytes: '延迟（字节）', seconds: '延迟（秒）', unknown: '未知', none: '无',
    sync: '每次提交等待以下成员中的 {needed} 个确认：{members}。', no_sync: '提交不等待任何副本。',
    standby: '此备用集群为只读。', standby_of: '此备用集群为只读。WAL 来源：{source}。', leads_standby: '{leader} 是备用集群主库',
    why_standby: '备用集群更换主库', why_promotion: '集群已提升', took_standby: '选举耗时约 {seconds} 秒',
    step_serves_reads: '{who} 开始接受只读连接', cost_standby: '通过连接池在备用集群主库上运行的事务将被中断。',
    role_leader: '主库', role_primary: '未持有锁的主库', role_standby_leader: '备用集群主库', role_quorum_standby: '副本（在同步集合中）',
    role_sync_standby: '同步副本', role_replica: '副本', pending: '等待重启', stalled: '复制停滞',
    etcd_leader: '领导者', etcd_ok: '正常', etcd_bad: '没有响应', etcd_unknown: '无法从此处访问',
    pooler_open: '正常转发', pooler_holding: '暂缓 {held} 个客户端', pooler_drained: '暂缓 {held} 个客户端，没有进行中的事务',
    pooler_load: '客户端：{clients}，排队中：{waiting}', leader_unknown: '该成员无法确定当前主库',
    stale: '{member} 无法连接 etcd：它已被网络隔离，或 etcd 失去了多数派。其他成员可能有更新的信息。',
    backups: '备份', backup_newest: '最新备份：{time}', backup_none: '没有已知的备份', backup_wal: 'WAL 归档至 {time}', backup_gaps: 'WAL 缺口：{gaps}',
    backup_size: '共 {size}', drill_ok: '恢复演练成功：{time}', drill_failed: '恢复演练失败：{time}',
    pause: '暂停', resume: '恢复', switchover: '设为主库', restart: '重启', reinitialize: '重新初始化',
    do_switchover: '将 {member} 设为主库？', cost_switchover: '通过连接池的客户端等待约一秒，不会看到错误；其他连接会断开，需要重新连接。',
    no_loss: '已确认的写入不会丢失。',
    do_restart: '重启 {member} 的 PostgreSQL？', cost_restart: '它的连接会断开。若它是主库，重启完成之前无法写入。',
    do_reinitialize: '删除 {member} 的数据并重新克隆？', cost_reinitialize: '它的全部数据会被删除，再从其他成员复制，耗时取决于数据量。在此期间集群少一份副本。',
    do_pause: '暂停集群？', cost_pause: '将不再自动启动或停止 PostgreSQL。若主库故障，恢复自动管理之前无法写入。',
    do_resume: '恢复自动管理？', cost_resume: '将重新启用自动故障切换。',
    checking: '正在检查集群……', check_failed: '检查失败，无法执行此操作：{text}', no_response: '该成员没有响应',
    not_possible: '当前无法执行：', new_warning: '出现了新的警告，操作未执行：', anyway: '仍要{action}',
    action_restart: '重启 {member}', action_reinitialize: '重新初始化 {member}', action_switchover: '切换主库到 {member}',
    action_pause: '暂停集群', action_resume: '恢复自动管理', result_running: '{action}：正在执行……', result_state: '状态：{state}。',
    result_failed: '{action}：失败。', result_other_leader: '{action}：失败，{leader} 成为了主库。',
    result_unanswered: '{action}：没有收到响应，操作可能仍在进行……',
    result_unconfirmed: '{action}：未能在时限内确认完成。操作仍可能完成，请查看状态和日志。',
    done_restart: '{member} 已重启并恢复服务。', done_reinitialize: '{member} 已重新初始化并开始复制。', done_switchover: '{member} 已成为主库。',
    done_pause: '集群已暂停。', done_resume: '集群已恢复自动管理。',
    why_failover: '{from} 失联', why_switchover: '计划内切换', why_handover: '{from} 已停止',
    why_lease: '{from} 的租约已过期', why_return: '{to} 重新成为主库', why_recovery: '集群恢复', why_keys: 'etcd 中的键已重建',
    outage_unknown: '中断时长未知，中断可能在第一步之前就已开始。',
    took: '客户端等待写入约 {seconds} 秒', never: '新主库始终未接受连接', before_film: '发生在该成员开始观察之前，或其停机期间',
    step_suspects: '{who} 怀疑主库故障：{text}', step_trusts: '{who} 不再怀疑主库故障', step_drains: '{who} 准备移交给 {text}，连接池暂缓客户端',
    step_stopped: '{who} 已停止', step_called_off: '已取消：{text}', step_lets_go: '{who} 释放主库锁', step_lease_ended: '{who} 的租约未续期，已过期',
    step_promises: '{who} 承诺不再为旧主库确认写入，其 WAL 位置为 {text}', step_takes_over: '{who} 接管', step_serves: '{who} 开始接受连接，写入恢复',
  },
};

// English shows these as the agent reports them, as `pgdba status` does.
const STATES = {
  running: '运行中', streaming: '流复制中', 'in archive recovery': '从归档恢复中', starting: '正在启动', stopping: '正在停止', stopped: '已停止', crashed: '已崩溃',
  restarting: '正在重启', 'start failed': '启动失败', 'stop failed': '停止失败', 'restart failed': '重启失败', 'creating replica': '正在创建副本',
  'initializing new cluster': '正在初始化集群', 'initdb failed': 'initdb 失败', 'running custom bootstrap script': '正在运行自定义引导脚本',
  'custom bootstrap failed': '自定义引导失败', 'starting after custom bootstrap': '自定义引导后正在启动', unreachable: '无法访问', missing: '失联', unknown: '未知',
  unavailable: '不可用', 'not running': '未运行',
};
const SITUATIONS = {
  waits_for_etcd: '等待 etcd', demotes: '正在降级', reacquires_key: '正在重新获取主库锁', bootstrap_failed: '引导失败', leaves_newcomer: '代理正在退出',
  shuts_down: '正在关闭', readopts_by_name: '正在收回主库锁', standby_cluster: '备用集群没有主库', standby_leader: '备用集群主库', demotes_cluster: '正在降级为备用集群',
  serves_reads: '仅提供读取', leaves_freeze: '已获得主库锁', wrote_keys_only: '已重建 etcd 中的键', cannot_serve: '无法担任主库', hands_over: '正在移交',
  crashed: '意外退出', restarts: '正在重启', refuses_agent: '拒绝代理的连接', starts: '正在启动', becomes_primary: '正在成为主库', superseded: '已被取代',
  lost_key: '失去主库锁', has_just_taken: '已获得主库锁', ordered_to_lead: '被指定为主库', frozen: '正在选举', keeps_writes: '有主库缺少的写入',
  etcd_replaced: 'etcd 已被清空或恢复', no_leader: '没有主库', returns: '正在重新获取主库锁',
};

const remembered = () => { try { return localStorage.getItem('pgdba-language'); } catch { return null; } };
let language = remembered() || ((navigator.language || '').startsWith('zh') ? 'zh' : 'en');

export const has = key => key in words.en;
export const inChinese = () => language === 'zh';
export const fill = (text, values) => text.replace(/\{(\w+)\}/g, (_, name) => values[name] ?? '');
export const say = (key, values = {}) => fill(words[language][key], values);
export const stateText = state => (inChinese() && STATES[state]) || state;
export const situationText = name => (inChinese() && SITUATIONS[name]) || name.replaceAll('_', ' ');
export const locale = () => (language === 'zh' ? 'zh-CN' : undefined);

export function speak(next = language) {
  language = next;
  document.documentElement.lang = language === 'zh' ? 'zh-CN' : 'en';
  for (const element of document.querySelectorAll('[data-say]')) element.textContent = say(element.dataset.say);
}

export function switchLanguage() {
  speak(language === 'zh' ? 'en' : 'zh');
  try { localStorage.setItem('pgdba-language', language); } catch { /* it lasts as long as the page, then */ }
}

// Elements are made here and nowhere else: text goes in as text, so nothing that a member says can become markup.
export function make(tag, attributes = {}, ...children) {
  const svg = ['svg', 'g', 'path', 'rect', 'text', 'line'].includes(tag);
  const element = svg ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children.filter(child => child != null).map(child => (child instanceof Node ? child : String(child))));
  return element;
}

export function bytes(count) {
  if (count == null) return say('unknown');
  for (const [unit, size] of [['GB', 2 ** 30], ['MB', 2 ** 20], ['kB', 2 ** 10]]) {
    if (count >= size) return `${(count / size).toFixed(1)} ${unit}`;
  }
  return `${count} B`;
}
export const seconds = count => (count == null ? say('unknown') : `${count < 10 ? count.toFixed(count === 0 ? 0 : 1) : Math.round(count)} s`);
export const clock = time => new Date(time).toLocaleString(locale());
