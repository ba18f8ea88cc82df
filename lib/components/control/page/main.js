// Fetches the member's view of the cluster, and keeps the page current.

const pollMs = 2000;
const responseTimeoutMs = 6000;
const maxEvents = 200;

const state = { view: null, serviceView: null, respondedAt: 0, stale: false, events: [], lookup: null, metrics: [], expanded: false };

// If the page's URL contains a password, fetch() rejects relative URLs. So they are resolved against a URL without one.
const urlOf = path => new URL(path, location.origin + location.pathname);

async function get(path) {
  const response = await fetch(urlOf(path), { signal: AbortSignal.timeout(responseTimeoutMs) });
  if (!response.ok) throw new Error(`${path}: status ${response.status}`);
  return response.json();
}

// Converts a response from /overview. In a large cluster, that response names only some members, which become `listed`, and
// counts the others in `groups`. `members` has an element for every member, with or without a name.
function makeView(overview, service) {
  const listed = overview.members.map(member =>
    ({ ...member, fullShare: member.full_share, service: service && member.services[service] !== '(internal)' ? member.services[service] : member.service }));
  const groups = overview.others.map(group => ({ ...group, fullShare: group.full_share, name: `${formatCount(group.count)} others` }));
  const members = listed.concat(...groups.map(group => Array(group.count).fill(
    { ...group, name: null, share: group.share / group.count, fullShare: group.fullShare / group.count })));
  return { ...overview, service, listed, groups, members, self: listed.find(m => m.name === overview.self),
    failed: members.filter(isRecentlyFailed), suspects: members.filter(m => m.state === 'suspect') };
}

function describeLookup(lookup) {
  if (!lookup) return 'Enter a key to see its owner and fallback members.';
  const [owner, ...next] = lookup.owners.map(nameElement);
  return [owner ? richText`${html('b', {}, owner)} owns this key.` : 'No member owns this key.',
    next.length > 0 && richText` Fallback members: ${joinWithAnd(next)}.`,
    lookup.previous && richText` ${nameElement(lookup.previous.name)} owned it until ${formatTime(lookup.previous.until)}.`];
}

// Fills the menu that selects the ring for the picture, the table of members and the lookup. The options are replaced
// only when they change, so that an open menu stays open.
function showRingNames(rings) {
  const menu = byId('service'), chosen = menu.value;
  const names = ['', ...rings];
  menu.hidden = names.length === 1;
  if (JSON.stringify(names) === JSON.stringify([...menu.options].map(option => option.value))) return;
  menu.replaceChildren(...names.map(name => new Option(name ? `ring of ${name}` : 'cluster ring', name, false, name === chosen)));
}

// Shows the health report that the server has made; see lib/components/control/health_report.hpp. The page has no rule of its own for
// what is healthy.
function showHealth({ well, headline, summary }) {
  show('headline', styled(well ? '' : 'alarm', headline));
  show('detail', summary);
  document.title = (well ? '' : '✕ ') + byId('headline').textContent;
}

function render() {
  const { view, stale, lookup } = state;
  document.body.classList.toggle('stale', stale);
  if (stale) {
    show('connection', styled('alarm', 'disconnected'));
    showHealth({ well: false, headline: richText`${view ? nameElement(view.self.name) : 'This member'} is not responding.`,
      summary: view && `The data shown is ${formatDuration((Date.now() - state.respondedAt) / 1000)} old. Open the status page of another member.` });
  }
  if (!view) return;
  if (!stale) {
    show('connection', 'live');
    showHealth(view);
  }
  show('viewpoint', richText`${html('b', {}, nameElement(view.cluster))} as seen by ${nameElement(view.self.name)}`);
  const chosen = state.serviceView ?? view;
  show('caption', captionOf(chosen));
  show('members-title', chosen.service ? richText`Members that offer ${nameElement(chosen.service)}` : 'Members');
  showRingNames(view.rings);
  show('answer', describeLookup(lookup));
  showRing([...chosen.listed, ...chosen.groups], lookup?.owners ?? []);
  showEvents(state.events, view);
  showMembers(chosen, byId('find').value, state.expanded);
  showServices(state.metrics);
}

async function load() {
  const key = byId('key').value;
  const service = byId('service').value;
  // A service ring disappears with its last member. That must not look as if this member didn't respond.
  const lookUp = () => !service ? get(`owner?${new URLSearchParams({ key })}`)
    : get(`owner?${new URLSearchParams({ key, ring: service })}`).then(found => ({ ...found, ring: service }), () => null);
  const find = byId('find').value;
  const [overview, { metrics }, lookup, serviceOverview] = await Promise.all(
    [get(`overview?${new URLSearchParams({ find, wait: !state.view || state.stale })}`), get('services'), key ? lookUp() : null,
      service ? get(`overview?${new URLSearchParams({ find, ring: service, wait: false })}`).catch(() => null) : null]);
  if (lookup && lookup.key === state.lookup?.key && lookup.ring === state.lookup.ring) {
    const { owner, previous } = state.lookup;
    lookup.previous = owner === lookup.owner ? previous : owner && { name: owner, until: overview.now };
  }
  const view = makeView(overview), serviceView = serviceOverview && makeView(serviceOverview, service);
  Object.assign(state, { view, serviceView, lookup, metrics, respondedAt: Date.now() });
}

let loading = false, needsReload = false;

// Only one load runs at a time. If this is called during a load, however often, one more load follows. A pause between
// loads limits the work that a burst of events, as in a large rollout, causes for the member.
async function refresh() {
  needsReload = true;
  if (loading) return;
  loading = true;
  needsReload = false;
  const began = performance.now();
  state.stale = await load().then(() => false, () => true);
  render();
  await new Promise(resume => setTimeout(resume, Math.min(pollMs, 100 + 10 * (performance.now() - began))));
  loading = false;
  if (needsReload) refresh();
}

let stream = null;

// A browser opens at most six connections to one server, so a hidden tab closes its stream of events.
function pollAndListen() {
  if (document.hidden) {
    stream?.close();
  } else if (!stream || stream.readyState === EventSource.CLOSED) {
    stream = new EventSource(urlOf('events'));
    stream.onopen = () => { state.events = []; };  // Each connection begins with the recent events.
    stream.onerror = refresh;
    stream.onmessage = ({ data }) => {
      state.events = [...state.events.slice(1 - maxEvents), JSON.parse(data)];
      refresh();
    };
  }
  refresh();
}

byId('key').value = new URLSearchParams(location.search).get('key') ?? '';
byId('key').oninput = byId('find').oninput = byId('service').onchange = refresh;
byId('expand').onclick = () => { state.expanded = !state.expanded; render(); };
window.onresize = render;
document.onvisibilitychange = pollAndListen;
setInterval(pollAndListen, pollMs);
pollAndListen();
