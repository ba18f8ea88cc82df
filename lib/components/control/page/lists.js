// The tables of members and of services, and the list of events.

const maxCollapsedRows = 20;
const maxEventLines = 10;

// The server sets `fault` on each member that makes the cluster unhealthy. The page never decides that itself.
const isRecentlyFailed = member => member.state === 'failed' && member.fault;

function conditionOf({ state, phase, fault }) {
  if (state === 'alive') return fault ? fault.replaceAll('_', ' ') : phase;
  return state === 'suspect' ? 'unresponsive' : state;
}

// A column without any value is left out. If a column is marked `common` and has the same value in all rows, that value
// is stated once instead.
const columns = [
  { title: 'State', value: m => m.fault ? styled('alarm', conditionOf(m)) : conditionOf(m) },
  { title: 'Keys', value: m => formatPercent(m.share), style: 'number' },
  { title: 'Zone', value: m => m.zone, common: true },
  { title: 'Weight', value: m => String(m.weight), style: 'number', common: true },
  { title: 'Version', value: m => m.version, common: true },
  { title: 'Address', value: m => m.address },
  { title: 'Service', value: m => m.service },
  { title: 'Since', value: (m, now) => m.since && formatDuration(now - m.since), style: 'number' },
  { title: 'Round trip', value: m => m.rtt && `${(m.rtt / 1000).toFixed(1)} ms`, style: 'number' },
];

function showMembers({ listed, members, matches, now, ring, fingerprint }, searchText, expanded) {
  const urgency = m => m.fault ? 0 : conditionOf(m) === 'serving' ? 2 : 1;
  const rows = listed.filter(m => m.name.includes(searchText) || m.address.startsWith(searchText))
    .sort((a, b) => urgency(a) - urgency(b) || compareNames(a.name, b.name));
  const available = searchText ? matches : members.length;
  const filled = columns.filter(({ value }) => rows.some(m => value(m, now)));
  const equal = filled.filter(({ value, common }) => common && rows.length > 1 && rows.every(m => value(m) === value(rows[0])));
  const shown = filled.filter(column => !equal.includes(column));
  show('common', searchText && `${formatCount(matches)} of ${formatCount(members.length)} match. `,
    equal.length > 0 && richText`All ${rows.length < members.length && 'listed '}members have ${
      joinWithAnd(equal.map(c => `${c.title.toLowerCase()} ${c.value(rows[0])}`))}. `,
    richText`The checksum of the ring ${ring && ['of ', nameElement(ring), ' ']}is ${fingerprint}.`);
  show('members',
    html('thead', {}, html('tr', {},
      [{ title: 'Member' }, ...shown].map(({ title, style = '' }) => html('th', { scope: 'col', class: style }, title)))),
    html('tbody', {}, (expanded ? rows : rows.slice(0, maxCollapsedRows)).map(m => html('tr', {},
      html('th', { scope: 'row' }, m.name), shown.map(({ value, style = '' }) => html('td', { class: style }, value(m, now)))))));
  byId('find').hidden = members.length <= maxCollapsedRows && !searchText;
  byId('expand').hidden = rows.length <= maxCollapsedRows;
  byId('expand').setAttribute('aria-expanded', expanded);
  show('expand', expanded ? 'Show fewer'
    : rows.length < available ? `Show ${rows.length} of ${formatCount(available)} members` : `Show all ${rows.length} members`);
}

// The first word of a metric's name, such as "cache", names its section. Within a section, the metrics that have the same
// label names make one table, with a column for each metric and a row for each combination of label values.
function showServices(metrics) {
  const groupBy = (items, keyOf) =>
    items.reduce((groups, item) => groups.set(keyOf(item), [...groups.get(keyOf(item)) ?? [], item]), new Map());
  const titleOf = text => text.charAt(0).toUpperCase() + text.slice(1).replaceAll('_', ' ');
  const numberOf = metric => metric?.value?.toLocaleString('en', { maximumFractionDigits: 2 }) ?? '';
  const tableOf = (section, cells) => {
    const shown = [...groupBy(cells, m => m.name).values()].map(([first]) => first);
    const rows = [...groupBy(cells, m => JSON.stringify(m.labels)).values()];
    return html('div', { class: 'scrolls', role: 'region', 'aria-label': titleOf(section), tabindex: 0 }, html('table', {},
      html('thead', {}, html('tr', {},
        Object.keys(cells[0].labels).map(label => html('th', { scope: 'col' }, titleOf(label))),
        shown.map(({ name, help }) =>
          html('th', { scope: 'col', class: 'number', title: help }, titleOf(name.slice(section.length + 1)))))),
      html('tbody', {}, rows.map(row => html('tr', {},
        Object.values(row[0].labels).map(value => html('th', { scope: 'row' }, value)),
        shown.map(({ name }) => html('td', { class: 'number' }, numberOf(row.find(m => m.name === name)))))))));
  };
  show('services', [...groupBy(metrics, m => m.name.split('_')[0])].map(([section, all]) => [
    html('h2', {}, titleOf(section)),
    [...groupBy(all, m => Object.keys(m.labels).join()).values()].map(cells => tableOf(section, cells))]));
}

function describeEvent({ event, member, changed = [] }) {
  const changes = { phase: `started ${member.phase}`, weight: `changed weight to ${member.weight}`,
    service: 'changed its service address', services: 'changed its named services', meta: 'changed its metadata',
    claims: 'changed its pinned keys or assigned segments' };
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
    if (lines.at(-1)?.verb !== verb || time - lines.at(-1).time > 3) lines.push({ verb, time, names: new Set(), moves: [] });
    lines.at(-1).names.add(name);
    if (kind !== 'suspected' && kind !== 'recovered') causes.add(lines.at(-1));
  });
  return lines;
}

function showEvents(events, { failed }) {
  const items = groupEvents(events).slice(-maxEventLines).reverse().map(({ verb, time, names, moves }) => {
    const isStillFailed = verb === 'failed' && failed.some(m => names.has(m.name) && m.since <= time + 3);
    // Successive ring changes may move the same keys, so their shares cannot be added up.
    const moved = moves.length === 1 && moves[0] > 0 && `, ${formatPercent(moves[0])} of the keys moved`;
    return html('li', {}, html('time', { class: 'quiet' }, formatTime(time)), html('span', {},
      styled(isStillFailed ? 'alarm' : '', formatNames([...names].map(name => ({ name }))), ` ${verb}`), styled('quiet', moved)));
  });
  show('events', items.length ? items : html('li', { class: 'quiet' }, 'No events yet.'));
}
