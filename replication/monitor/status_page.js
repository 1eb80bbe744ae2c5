// SPDX-License-Identifier: Apache-2.0
// The status page: it polls status.json.  Names only ever become text nodes.
/* global document, window */
// @ts-check
'use strict';

/**
 * @typedef {{id: number, address: string, zone: string, weight: number, role: string,
 *   leaving: boolean, draining: boolean, reachable: ?boolean, copies: number, planned: number,
 *   leads: number, bytes: number}} Member
 * @typedef {{node: number, voter: boolean, alive: ?boolean, lag: ?number}} Copy
 * @typedef {{number: number, leader: number, commit: number, bytes: ?number, copies: Copy[],
 *   move: ?{from: number, to: number, cancelled: boolean}}} Partition
 * @typedef {{name: string, partitioned: boolean, generation: number, copies: number,
 *   leaderless: number, degraded: number, moves_left: number, partitions: Partition[]}} Database
 * @typedef {[number, number][]} Points pairs of an age in seconds and a rate, oldest first
 * @typedef {{node: number, leader: number, version: number, age_ms: ?number, time_ms: number,
 *   transactions_open: number, transactions_waiting: number,
 *   nodes: Member[], databases: Database[], rates: Record<string, Points>}} Status
 * @typedef {string | number | Node} Content
 */

const POLL_MS = 1000;
const TIMEOUT_MS = 8000;
const STALE_MS = 3000;
const HISTORY_SECONDS = 600;

/** The cluster's committed log entries per second. @type {{ms: number, rate: number}[]} */
let commitRates = [];
/** @type {{ms: number, commits: Map<string, number>}} */
let previous = { ms: 0, commits: new Map() };

/** @type {(tag: string, style: string, ...content: Content[]) => HTMLElement} */
function element(tag, style, ...content) {
  const made = document.createElement(tag);
  if (style) made.className = style;
  made.append(...content.map((part) => (typeof part === 'number' ? String(part) : part)));
  return made;
}

/** @type {(id: string) => HTMLElement} */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @type {<T>(items: T[], value: (item: T) => number) => number} */
const sum = (items, value) => items.reduce((total, item) => total + value(item), 0);

/** @type {(value: number) => string} */
const count = (value) => value.toLocaleString('en-US', { maximumFractionDigits: value < 10 ? 1 : 0 });

/** @type {(value: number) => string} */
function bytes(value) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(value, 1)) / 10));
  return `${count(value / 1024 ** power)} ${units[power]}`;
}

/**
 * A heading that begins with '#' marks a column of numbers.
 * @type {(headings: string[], rows: Content[][]) => HTMLElement}
 */
function table(headings, rows) {
  const styles = headings.map((heading) => (heading.startsWith('#') ? 'number' : ''));
  const head = headings.map((heading, n) => element('th', styles[n], heading.replace('#', '')));
  const body = rows.map((row) => element('tr', '', ...row.map((cell, n) => element('td', styles[n], cell))));
  return element('table', '', element('thead', '', element('tr', '', ...head)), element('tbody', '', ...body));
}

/** @type {(title: string, points: Points, format: (value: number) => string) => HTMLElement} */
function chart(title, points, format) {
  const namespace = 'http://www.w3.org/2000/svg';
  const svg = document.createElementNS(namespace, 'svg');
  const line = document.createElementNS(namespace, 'polyline');
  const peak = Math.max(0, ...points.map(([, rate]) => rate));
  const span = Math.max(60, points[0]?.[0] ?? 0);
  svg.setAttribute('viewBox', '0 0 100 100');
  svg.setAttribute('preserveAspectRatio', 'none');
  svg.setAttribute('aria-hidden', 'true');
  line.setAttribute('points',
    points.map(([age, rate]) => `${100 - (100 * age) / span},${99 - (97 * rate) / (peak || 1)}`).join(' '));
  svg.append(line);
  return element('figure', '',
    element('figcaption', '', element('span', 'soft', title), element('b', '', format(points.at(-1)?.[1] ?? 0))),
    svg,
    element('small', 'axis', element('span', '', `last ${count(span / 60)} min`),
      element('span', '', `peak ${format(peak)}`)));
}

/** Only partitions that were known at both times count. @type {(status: Status) => Points} */
function commitPoints(status) {
  /** @type {Map<string, number>} */
  const commits = new Map();
  let rise = 0;
  for (const database of status.databases) {
    for (const { number, commit } of database.partitions.filter((partition) => partition.commit > 0)) {
      const key = `${database.generation}.${number}`;
      commits.set(key, commit);
      rise += Math.max(0, commit - (previous.commits.get(key) ?? commit));
    }
  }
  if (status.time_ms !== previous.ms) {
    const rate = (1000 * rise) / (status.time_ms - previous.ms);
    if (previous.ms > 0 && rate >= 0) commitRates.push({ ms: status.time_ms, rate });
    previous = { ms: status.time_ms, commits };
  }
  commitRates = commitRates.filter(({ ms }) => ms <= status.time_ms && status.time_ms - ms <= 1000 * HISTORY_SECONDS);
  return commitRates.map(({ ms, rate }) => [(status.time_ms - ms) / 1000, rate]);
}

/** @type {(status: Status) => void} */
function showCharts(status) {
  const { rates } = status;
  byId('charts').replaceChildren(
    chart('Cluster: log entries/s', commitPoints(status), count),
    chart('This node: commands/s', rates.commands, count),
    chart('This node: CPU', rates.cpu_seconds, (value) => `${count(100 * value)} %`),
    chart('Received from clients', rates.received_bytes, (value) => `${bytes(value)}/s`),
    chart('Sent to clients', rates.sent_bytes, (value) => `${bytes(value)}/s`),
    chart('Log syncs/s', rates.log_syncs, count));
}

/** @type {(status: Status) => void} */
function showTiles({ nodes, databases, transactions_open: open, transactions_waiting: waiting }) {
  /** @type {(label: string, value: Content, style?: string) => HTMLElement} */
  const tile = (label, value, style = '') => element('div', 'tile', element('b', style, value), element('small', '', label));
  const down = nodes.filter((node) => node.reachable === false).length;
  const leaderless = sum(databases, (database) => database.leaderless);
  const degraded = sum(databases, (database) => database.degraded);
  byId('tiles').replaceChildren(
    tile('nodes up', `${nodes.filter((node) => node.reachable).length} of ${nodes.length}`, down > 0 ? 'bad' : ''),
    tile('partitions', sum(databases, (database) => database.partitions.length)),
    tile('without a leader', leaderless, leaderless > 0 ? 'bad' : ''),
    tile('with a copy down or lagging', degraded, degraded > 0 ? 'warn' : ''),
    tile('moves left', sum(databases, (database) => database.moves_left)),
    tile('transactions here wait for a lock', `${waiting} of ${open}`),
    tile('stored, all copies', bytes(sum(nodes, (node) => node.bytes))));
}

/** @type {(node: Member) => HTMLElement} */
function nodeState(node) {
  if (node.reachable === false) return element('span', 'bad', 'down');
  if (node.leaving) return element('span', 'warn', 'leaving');
  if (node.draining) return element('span', 'warn', node.copies > 0 ? 'draining' : 'drained');
  return node.reachable ? element('span', 'good', 'up') : element('span', 'soft', 'unknown');
}

/** @type {(status: Status) => void} */
function showNodes(status) {
  byId('nodes').replaceChildren(table(
    ['#id', 'address', 'state', 'role', 'zone', '#weight', '#copies', '#leads', '#stored'],
    status.nodes.map((node) => [
      node.id, node.address, nodeState(node), node.id === status.leader ? 'leader' : node.role.replace('_', ' '),
      element('bdi', '', node.zone), node.weight,
      node.copies === node.planned ? node.copies : `${node.copies} → ${node.planned}`,
      node.leads, bytes(node.bytes)])));
}

/** @type {(partition: Partition) => string} */
function moveStep({ move, copies }) {
  const target = copies.find((copy) => copy.node === move?.to);
  if (move?.cancelled) return 'cancelling';
  if (!target) return 'starting';
  return target.voter ? 'removing the old copy' : `copying, ${count(target.lag ?? 0)} entries behind`;
}

/** @type {(status: Status) => void} */
function showMoves({ databases }) {
  const rows = databases.flatMap(({ name, partitions }) => partitions.flatMap((partition) =>
    (partition.move ? [[`${name}.${partition.number}`, partition.move.from, partition.move.to, moveStep(partition)]] : [])));
  byId('moves').replaceChildren(rows.length > 0
    ? table(['partition', '#from node', '#to node', 'step'], rows)
    : element('p', 'soft', 'No copy is moving.'));
}

/** @type {(copy: Copy) => HTMLElement} */
function copyState({ node, voter, alive }) {
  if (!voter) return element('span', 'soft', `${node} (learner)`);
  return alive === false ? element('span', 'bad', `${node} (down)`) : element('span', '', node);
}

/** @type {(partition: Partition) => Content[]} */
function partitionRow(partition) {
  const lags = partition.copies.flatMap(({ lag }) => (lag === null ? [] : [lag]));
  return [
    partition.number, partition.leader || element('span', 'bad', 'none'),
    element('span', '', ...partition.copies.flatMap((copy, n) => [n > 0 ? ', ' : '', copyState(copy)])),
    lags.length > 0 ? count(Math.max(...lags)) : '–', count(partition.commit),
    partition.bytes === null ? '–' : bytes(partition.bytes)];
}

/**
 * Sections are kept from one poll to the next, so that their tables stay scrolled.
 * @type {(status: Status) => void}
 */
function showDatabases({ databases }) {
  const sections = byId('databases');
  while (sections.children.length > databases.length) sections.lastElementChild?.remove();
  while (sections.children.length < databases.length) {
    sections.append(element('section', '', element('h2', ''), element('div', 'scroll')));
  }
  databases.forEach((database, n) => {
    const [heading, body] = sections.children[n].children;
    const shape = database.partitioned
      ? `partitions: ${database.partitions.length}; copies of each: ${database.copies}` : 'a copy on every node';
    heading.replaceChildren(database.name, ' ', element('small', '', shape));
    body.replaceChildren(table(['#partition', '#leader', 'copies on nodes', '#largest lag', '#commit index', '#size'],
      database.partitions.map(partitionRow)));
  });
}

/** @type {(status: Status) => string} */
function warning(status) {
  if (status.node === 0) return 'This node is waiting to join a cluster.';
  if (status.leader === 0) return 'This node knows no leader of the cluster. The tables may be out of date.';
  if (status.age_ms === null || status.age_ms > STALE_MS) {
    return "The cluster's leader has sent no recent report. The tables may be out of date.";
  }
  return '';
}

/** @type {(text: string) => void} */
function showAlert(text) {
  if (byId('alert').textContent !== text) byId('alert').textContent = text;
  byId('alert').hidden = text === '';
}

async function poll() {
  try {
    const response = await fetch('status.json', { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (!response.ok) throw new Error(await response.text());
    /** @type {Status} */
    const status = await response.json();
    document.title = `kiln node ${status.node}`;
    byId('source').textContent = `as seen by node ${status.node}; cluster version ${status.version}`;
    showAlert(warning(status));
    // Redrawing would clear the text that the user has selected.
    if (window.getSelection()?.type !== 'Range') {
      for (const show of [showTiles, showCharts, showNodes, showMoves, showDatabases]) show(status);
    }
  } catch (error) {
    showAlert(`This node does not respond, so the page shows its last state. ${error}`);
  }
  window.setTimeout(poll, POLL_MS);
}

poll();
