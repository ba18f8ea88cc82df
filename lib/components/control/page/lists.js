// The tables of members and of services, and the list of events.

const maxCollapsedRows = 20;
const maxEventLines = 10;
const maxMetricColumns = 6;

// The server sets `fault` on each member that makes the cluster unhealthy. The page never decides that itself.
const isRecentlyFailed = member => member.state === 'failed' && member.fault;

const conditionOf = member => member.states[0];

// See also is_found_by() in views.cpp, which selects the members that are listed in a large cluster.
function isFoundBy(search, { name, zone, address, service, states }) {
  const fold = text => text.normalize().toLowerCase();
  return [name, zone, address, service].some(text => fold(text).includes(fold(search))) || states.some(text => text.startsWith(fold(search)));
}

// The server knows when a state or a phase began, but not when a fault did.
const ageOf = ({ state, fault, since }, now) => since && !(state === 'alive' && fault) && formatDuration(now - since);

// Each of `rows` has the content of a cell for each column. A narrow screen has no table head, and repeats a column's title in
// its cells.
const tableContent = (shown, rows) => [
  html('thead', {}, html('tr', {},
    shown.map(({ title, style = '', help = '' }) => html('th', { scope: 'col', class: style, title: help }, title)))),
  html('tbody', {}, rows.map(cells => html('tr', {}, shown.map(({ title, style = '', isHeader }, i) =>
    html(isHeader ? 'th' : 'td', { class: style, 'data-title': title, ...isHeader && { scope: 'row' } }, cells[i])))))];

const tableRegion = (label, shown, rows) =>
  html('div', { class: 'scrolls', role: 'region', 'aria-label': label, tabindex: 0 }, html('table', {}, tableContent(shown, rows)));

// A column without any value is left out. If a column is marked `common` and has the same value in all rows, that value
// is stated once instead.
const columns = [
  { title: 'State', value: m => m.fault ? styled('alarm', conditionOf(m)) : conditionOf(m) },
  { title: 'Since', value: ageOf, style: 'number' },
  { title: 'Keys', value: m => formatPercent(m.share), style: 'number' },
  { title: 'Zone', value: m => m.zone, isText: true, common: true },
  { title: 'Weight', value: m => String(m.weight), style: 'number', common: true },
  { title: 'Version', value: m => m.version, isText: true, common: true },
  { title: 'Address', value: m => m.address, isText: true },
  { title: 'Service', value: m => m.service, isText: true },
  { title: 'Metadata', value: m => m.meta, isText: true, common: true },
  { title: 'Round trip', value: m => m.rtt && `${(m.rtt / 1000).toFixed(1)} ms`, style: 'number' },
];

function showMembers({ listed, members, names, search, matches, now, ring, fingerprint }, searchText, expanded) {
  const urgency = m => m.fault ? 0 : conditionOf(m) === 'serving' ? 2 : 1;
  const rows = listed.filter(m => isFoundBy(searchText, m))
    .sort((a, b) => urgency(a) - urgency(b) || compareNames(a.name, b.name));
  const available = !searchText ? members.length : Math.max(rows.length, search === searchText ? matches : 0);
  const filled = columns.filter(({ value }) => rows.some(m => value(m, now)));
  const equal = filled.filter(({ value, common }) => common && rows.length > 1 && rows.every(m => value(m) === value(rows[0])));
  const shown = filled.filter(column => !equal.includes(column));
  show('common', searchText && `${formatCount(available)} of ${formatCount(members.length)} match. `,
    equal.length > 0 && richText`All ${rows.length < members.length && 'listed '}members have ${
      joinWithAnd(equal.map(c => [`${c.title.toLowerCase()} `, nameElement(c.value(rows[0]))]))}. `,
    fingerprint && richText`The checksum of the ring ${ring && ['of ', nameElement(ring), ' ']}is ${fingerprint}.`);
  const cellsOf = m => [emphasizedName(m.name, names.get(m.name)),
    ...shown.map(({ value, isText }) => isText ? nameElement(value(m)) : value(m, now))];
  const visible = expanded ? rows : rows.slice(0, maxCollapsedRows);
  show('members', rows.length > 0 && tableContent([{ title: 'Member', isHeader: true }, ...shown], visible.map(cellsOf)));
  showReports(visible.filter(m => m.report));
  byId('expand').hidden = rows.length <= maxCollapsedRows;
  byId('expand').setAttribute('aria-expanded', expanded);
  show('expand', expanded ? 'Show fewer'
    : rows.length < available ? `Show ${rows.length} of ${formatCount(available)} members` : `Show all ${rows.length} members`);
}

function showReports(members) {
  const title = 'Components on each member';
  show('reports', members.length > 0 && [html('h2', {}, title),
    tableRegion(title, [{ title: 'Member', isHeader: true }, { title: 'Report' }], members.map(m => [nameElement(m.name), m.report]))]);
}

// This one counts only the losses that a member can see one by one.
const metricTitles = { handoff_objects_lost: 'Objects dropped' };

// The first word of a metric's name, such as "cache", names its section. Within a section, the metrics that have the same
// label names make one table, with a column for each metric and a row for each combination of label values. A table with
// too many columns is split.
function showServices(metrics, self) {
  const titleOf = text => text.charAt(0).toUpperCase() + text.slice(1).replaceAll('_', ' ');
  const numberOf = metric => metric?.value?.toLocaleString('en', { maximumFractionDigits: 2 }) ?? '';
  const tableOf = (section, cells, shown) => {
    const titles = shown.map(({ name, help }) => ({ title: metricTitles[name] ?? titleOf(name.slice(section.length + 1)), style: 'number', help }));
    return tableRegion(`${titleOf(section)}: ${titles.map(({ title }) => title).join(', ')}`,
      [...Object.keys(cells[0].labels).map(label => ({ title: titleOf(label), isHeader: true })), ...titles],
      [...groupBy(cells, m => JSON.stringify(m.labels)).values()].map(row =>
        [...Object.values(row[0].labels).map(value => nameElement(value)), ...shown.map(({ name }) => numberOf(row.find(m => m.name === name)))]));
  };
  const tablesOf = (section, cells) => {
    const all = [...groupBy(cells, m => m.name).values()].map(([first]) => first);
    const count = Math.ceil(all.length / maxMetricColumns);
    return [...groupBy(all, m => Math.floor(all.indexOf(m) * count / all.length)).values()].map(shown => tableOf(section, cells, shown));
  };
  show('services', [...groupBy(metrics, m => m.name.split('_')[0])].map(([section, all]) => [
    html('h2', {}, richText`${titleOf(section)} on ${nameElement(self)} only`),
    [...groupBy(all, m => Object.keys(m.labels).join()).values()].map(cells => tablesOf(section, cells))]));
}

function describeEvent({ event, member, changed = [] }) {
  const changes = { phase: `started ${member.phase}`, weight: `changed weight to ${member.weight}`,
    service: 'changed its service address', services: 'changed its named services', meta: 'changed its metadata',
    claims: 'changed its pinned keys or assigned segments', below_quorum: 'regained the quorum' };
  if (member.below_quorum && changed.includes('below_quorum')) return 'stopped serving: no quorum';
  return { updated: changed.map(field => changes[field]).join(' and ') || `is at ${member.address}`,
    suspected: 'stopped responding', recovered: 'recovered', isolated: 'became isolated',
    declared_failed: 'was declared failed by its peers' }[event] ?? event;
}

// Events of one kind that happen within three seconds are shown as one line. The line also shows the share of the keys
// that moved, if no other event contributed to that.
function groupEvents(events) {
  const lines = [], causes = new Set();
  events.forEach((event, i) => {
    const { event: kind, t: time } = event, name = event.member?.name;
    if (kind === 'ring') {
      for (const line of causes) line.moves.push(causes.size === 1 ? event.moved : null);
      causes.clear();
    }
    if (!name || (kind === 'suspected' && events.slice(i + 1).find(e => e.member?.name === name)?.event === 'failed')) return;
    const verb = describeEvent(event);
    // The event may not join a line that precedes another event of its member.
    let line = lines.findLast(each => each.verb === verb || each.names.has(name));
    if (line?.verb !== verb || time - line.time > 3) lines.push(line = { verb, time, names: new Set(), moves: [] });
    line.names.add(name);
    if (kind !== 'suspected' && kind !== 'recovered') causes.add(line);
  });
  return lines;
}

// The events tell only how the cluster ring has changed.
function showEvents(events, { failed, newest_event: newest }, isClusterRing) {
  const items = groupEvents(events).slice(-maxEventLines).reverse().map(({ verb, time, names, moves }) => {
    const isStillFailed = verb === 'failed' && failed.some(m => names.has(m.name) && m.since <= time + 3);
    // Successive ring changes may move the same keys, so their shares cannot be added up.
    const moved = isClusterRing && moves.length === 1 && moves[0] > 0 && `, ${formatPercent(moves[0])} of the keys moved`;
    return html('li', {}, html('time', { class: 'quiet' }, formatTime(time)), html('span', {},
      styled(isStillFailed ? 'alarm' : '', formatNames([...names].map(name => ({ name }))), ` ${verb}`), styled('quiet', moved)));
  });
  const hasAll = (events.at(-1)?.number ?? 0) >= newest;
  show('events', items.length ? items : html('li', { class: 'quiet' }, hasAll ? 'No events yet.' : 'Loading…'));
}
