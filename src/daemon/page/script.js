// Shows `GET /v1/overview`. The node judges the cluster; this script only derives rates from its counters.
"use strict";
const PAUSE_MILLIS = 2000, ANSWER_MILLIS = 15000, HISTORY_MILLIS = 600000;
const ROWS_MAX = 16, LINES_MAX = 6;
const TONES = {
  healthy: "good", complete: "good", fetching: "good", held: "good",
  copying: "busy", leaving: "busy", joining: "busy", drained: "busy", notice: "busy",
  degraded: "warn", behind: "warn", unknown: "warn",
};
const LABELS = { notice: "Notice", degraded: "Problem", critical: "Critical" };
const WITHOUT_TOKEN = "For the details, add `#token=TOKEN` to the address. `ringway token --read-only` prints a token.";
const URGENCY = ["bad", "warn", "busy", "good"];

let overview = null, gatheredAt = 0, firstRow = 0;
// Present rates by node, and the rates of the whole cluster over time.
let rates = new Map(), samples = [];
const unfolded = new Set();

const at = (id) => document.getElementById(id);
const tone = (state) => TONES[state] ?? "bad";
const sum = (list, of) => list.reduce((total, one) => total + (of(one) ?? 0), 0);
const count = (number, one) => `${number} ${one}${number === 1 ? "" : "s"}`;

// Paths, zones and messages are user input. `append` inserts them as text, never as markup.
function make(tag, classes, ...children) {
  const made = document.createElement(tag);
  if (classes) made.className = classes;
  made.append(...children);
  return made;
}

function shape(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

// Replaces only what has changed, so that selected text and tooltips outlast an update.
function fill(parent, children) {
  const before = [...parent.childNodes];
  children.forEach((child, place) => {
    const [old, now] = [before[place], child instanceof Node ? child : new Text(child)];
    if (!old) parent.append(now);
    else if (old.cloneNode().isEqualNode(now.cloneNode())) fill(old, [...now.childNodes]);
    else old.replaceWith(now);
  });
  before.slice(children.length).forEach((old) => old.remove());
}

// Each column has a heading, a function that returns the content of its cell, and optionally a class.
function fillTable(id, columns, rows) {
  const head = make("tr", "", ...columns.map(([heading, , kind]) => make("th", kind, heading)));
  const row = (one) => make("tr", "", ...columns.map(([, of, kind]) => make("td", kind, of(one) ?? "–")));
  fill(at(id), [make("thead", "", head), make("tbody", "", ...rows.map(row))]);
}

// `hidden` counts the lines that are folded away inside of the items.
function fillList(id, items, line, hidden = 0) {
  fill(at(id), (unfolded.has(id) ? items : items.slice(0, LINES_MAX)).map(line));
  at(`all-${id}`).hidden = items.length <= LINES_MAX && !hidden;
  at(`all-${id}`).textContent = unfolded.has(id) ? "Show fewer" : hidden ? "Show all" : `Show all ${items.length}`;
}

function size(bytes, suffix = "") {
  if (bytes == null) return null;
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;
  for (; bytes >= 1024 && unit < units.length - 1; unit += 1) bytes /= 1024;
  return `${bytes.toFixed(unit ? 1 : 0)} ${units[unit]}${suffix}`;
}

function time(seconds) {
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86400)} days`;
}

// Text in backquotes is a command.
const advice = (text) => text.split("`").map((part, place) => (place % 2 ? make("code", "", part) : part));

// Returns what these copies lack, or null if none of them has told it.
function lag(copies) {
  const lags = copies.map((copy) => copy.lag).filter(Boolean);
  if (!lags.length) return null;
  const [files, bytes, entries] = ["files", "bytes", "entries"].map((name) => sum(lags, (one) => one[name]));
  if (files) return `${count(files, "file")}, ${size(bytes)}, ${time(Math.max(...lags.map((one) => one.seconds)))}`;
  return entries ? count(entries, "change") : "none";
}

function showBanner(kind, title, text) {
  at("banner").className = `banner ${kind}`;
  fill(at("verdict"), [title]);
  fill(at("summary"), advice(text));
  document.title = `${title} · Ringway`;
}

function finding(label, { nodes, message, remedy, seconds }) {
  const place = nodes.length ? ` on node${nodes.length > 1 ? "s" : ""} ${nodes.join(", ")}` : "";
  return [make("b", "", `${label}${place}: `), message, make("span", "faint", seconds ? ` (for ${time(seconds)})` : ""),
    make("div", "remedy", ...advice(remedy))];
}

// One box has a cause, its remedy, and then its consequences.
function showFindings() {
  const { causes, notes } = overview.verdict;
  const all = [
    ...causes.map(({ cause, consequences }) => [LABELS[cause.severity], tone(cause.severity), cause, consequences]),
    ...notes.map((one) => [one.severity ? "Warning" : "Note", one.severity ? "warn" : "busy", one, []]),
  ];
  fillList("findings", all, ([label, kind, cause, consequences]) => {
    const shown = unfolded.has("findings") ? consequences : consequences.slice(0, LINES_MAX);
    const lines = shown.map((one) => make("div", "result", ...finding("As a result", { ...one, seconds: 0 })));
    return make("li", kind, ...finding(label, cause), ...lines);
  }, sum(all, ([, , , consequences]) => Math.max(0, consequences.length - LINES_MAX)));
}

const ready = (shard) => shard.copies.filter((copy) => tone(copy.state) === "good").length;

function shardTone(shard) {
  if (shard.leader == null || shard.is_full || shard.copies.some((copy) => copy.state === "damaged")) return "bad";
  if (ready(shard) < shard.wanted || shard.copies.some((copy) => copy.is_full)) return "warn";
  return ready(shard) < shard.copies.length ? "busy" : "good";
}

function copyCell(shard, node) {
  const copy = shard.copies.find((one) => one.node === node);
  if (!copy) return "";
  const hasProgress = copy.state === "copying" && copy.lag?.bytes && shard.bytes;
  const done = hasProgress ? ` ${Math.max(0, Math.floor(100 - 100 * copy.lag.bytes / shard.bytes))}%` : "";
  const state = copy.state === "behind" && lag([copy]) === "none" ? "not ready" : copy.state;
  const isFull = copy.is_full && copy.state !== "damaged";
  const [word, kind] = isFull ? ["disk full", shard.is_full ? "bad" : "warn"] : [state, tone(copy.state)];
  const marks = [["L", shard.leader], ["W", shard.writer]].filter(([, holder]) => holder === node);
  const cell = make("div", `copy ${kind}`, make("span", "", word + done),
    ...marks.map(([letter]) => make("b", "mark", letter)));
  cell.title = `shard ${shard.shard} on node ${node}, lag: ${lag([copy]) ?? "unknown"}`;
  return cell;
}

// Returns the rows of the grid. Many shards get a map and pages, with the urgent ones first.
function shownShards() {
  const { shards } = overview;
  at("many").hidden = shards.length <= ROWS_MAX;
  if (at("many").hidden) return shards;
  fill(at("map"), shards.map((one) => Object.assign(make("i", shardTone(one)), { title: `shard ${one.shard}` })));
  const wanted = at("find").value;
  const found = wanted ? shards.filter((one) => one.shard === Number(wanted))
    : URGENCY.flatMap((kind) => shards.filter((one) => shardTone(one) === kind));
  if (firstRow >= found.length) firstRow = 0;
  const end = Math.min(found.length, firstRow + ROWS_MAX);
  at("previous").disabled = firstRow === 0;
  at("next").disabled = end === found.length;
  at("range").textContent =
    found.length ? `rows ${firstRow + 1} to ${end} of ${found.length}, the most urgent first` : "no such shard";
  return found.slice(firstRow, end);
}

function showShards() {
  const copies = (shard) => (shard.leader == null ? "no leader"
    : `${ready(shard)} of ${shard.wanted} nodes${shard.is_full ? ", no writes" : ""}`);
  fillTable("grid", [
    ["shard", (shard) => shard.shard],
    ["ready on", (shard) => make("span", `state ${shardTone(shard)}`, copies(shard))],
    ...overview.cluster.members.map(({ node }) => [`node ${node}`, (shard) => copyCell(shard, node)]),
    ["files", (shard) => shard.segments, "number"],
    ["size", (shard) => size(shard.bytes), "number"],
  ], shownShards());
}

function showEngines() {
  const tones = { running: "good", finished: "busy", none: "busy", stopped: "warn" };
  const words = { none: "not under ringway run" };
  at("with-engines").hidden = !overview.engines.length;
  fillTable("engines", [
    ["shard", (row) => row.shard],
    ["state", (row) => make("span", `state ${tones[row.state] ?? "bad"}`, words[row.state] ?? row.state)],
    ["on node", (row) => row.node],
    ["since", (row) => (row.seconds == null ? null : `${time(row.seconds)} ago`)],
    ["standbys wait on", (row) => row.standbys.map((node) => `node ${node}`).join(", ") || "no node"],
  ], overview.engines);
}

function showBuckets() {
  const all = [...overview.buckets ?? []].sort((one, other) => other.bytes + other.trash_bytes - one.bytes - one.trash_bytes);
  const state = (row) => (row.is_deleted ? "deleted" : row.is_restoring ? "restore unfinished" : null);
  const keep = (seconds) => (seconds == null ? "default" : seconds ? time(seconds) : "off");
  const share = (row) => Math.floor(100 * (row.bytes + row.upload_bytes + row.promised_bytes) / row.quota_bytes);
  const quota = (row) => (row.quota_bytes ? `${share(row)} % of ${size(row.quota_bytes)}` : null);
  at("with-buckets").hidden = !all.length;
  at("all-buckets").hidden = all.length <= ROWS_MAX;
  at("all-buckets").textContent = unfolded.has("buckets") ? "Show fewer" : `Show all ${all.length}`;
  fillTable("buckets", [
    ["bucket", (row) => make("span", "", row.name, make("span", "faint", state(row) ? ` (${state(row)})` : ""))],
    ["objects", (row) => row.objects, "number"],
    ["size", (row) => size(row.bytes), "number"],
    ["quota", quota, "number"],
    ["trash", (row) => size(row.trash_bytes), "number"],
    ["keep", (row) => keep(row.keep_seconds)],
    ["goes back to", (row) => (row.restorable_since ? new Date(1000 * row.restorable_since).toLocaleString() : null)],
    ["open uploads", (row) => row.uploads, "number"],
    ["shard", (row) => row.shard, "number"],
    ["on nodes", (row) => row.holders.join(", ")],
  ], unfolded.has("buckets") ? all : all.slice(0, ROWS_MAX));
}

function showS3() {
  const rows = overview.nodes.filter((row) => row.s3);
  const total = (row, of) => sum(row.s3.operations, of);
  const mean = (row, name) => {
    const found = row.s3.operations.find((one) => one.operation === name);
    return found?.requests ? `${(found.times.sum_micros / found.requests / 1000).toFixed(1)} ms` : null;
  };
  at("with-s3").hidden = !rows.length;
  fillTable("s3", [
    ["node", (row) => row.node],
    ["address", (row) => row.s3.url],
    ["requests", (row) => total(row, (one) => one.requests), "number"],
    ["failed", (row) => total(row, (one) => one.failed), "number"],
    ["refused", (row) => total(row, (one) => sum(one.errors, (error) => error.count) - one.failed), "number"],
    ["mean put", (row) => mean(row, "PutObject"), "number"],
    ["mean get", (row) => mean(row, "GetObject"), "number"],
    ["open uploads", (row) => row.s3.uploads, "number"],
  ], rows);
}

function showNodes() {
  const copies = overview.shards.flatMap((shard) => shard.copies);
  const rows = overview.cluster.members.map((member, place) =>
    ({ ...member, ...overview.nodes[place], copies: copies.filter((copy) => copy.node === member.node) }));
  const roles = (row) => [row.role.replace("_", "-"), row.node === overview.cluster.leader && "cluster leader",
    row.duty !== "standalone" && `duty: ${row.duty}`, row.writer === "primary" && "primary writer"]
    .filter(Boolean).join(", ");
  fillTable("nodes", [
    ["node", (row) => row.node],
    ["state", (row) => (row.is_full ? make("span", "state bad", "disk full")
      : make("span", `state ${tone(row.state)}`, row.state))],
    ["address", (row) => row.address],
    ...(rows.some((row) => row.zone) ? [["zone", (row) => row.zone]] : []),
    ["role", roles],
    ["shards", (row) => row.copies.length, "number"],
    ["lag", (row) => lag(row.copies) ?? (row.lag == null ? null : lag([{ lag: { entries: row.lag } }]))],
    ["receives", (row) => size(rates.get(row.node)?.received, "/s"), "number"],
    ["serves", (row) => size(rates.get(row.node)?.served, "/s"), "number"],
    ["disk free", (row) => size(row.disk_free), "number"],
    ["version", (row) => row.version],
  ], rows);
  fill(at("duties"), overview.cluster.warnings.map((text) => make("li", "state warn", text)));
}

function noteRates(next, now) {
  rates = new Map(next.nodes.map((node) => {
    const before = overview?.nodes.find((one) => one.node === node.node);
    // A counter falls when its node restarts or gives a shard up. That interval has no rate.
    const rate = (name) => (before?.[name] == null || node[name] == null || node[name] < before[name] ? null
      : (node[name] - before[name]) * 1000 / (now - gatheredAt));
    return [node.node, { received: rate("bytes_fetched"), served: rate("bytes_served") }];
  }));
  if (overview) samples.push({ from: gatheredAt, to: now, rate: sum([...rates.values()], (one) => one.received) });
  samples = samples.filter((sample) => now - sample.to < HISTORY_MILLIS);
}

function showRates() {
  if (!samples.length) return fill(at("rates"), [make("span", "faint", "Measuring…")]);
  const [begin, peak] = [samples[0].from, Math.max(...samples.map((sample) => sample.rate))];
  const span = time((gatheredAt - begin) / 1000);
  if (!peak) return fill(at("rates"), [make("span", "faint", `No file was transferred in the last ${span}.`)]);
  const point = (millis, rate) => `${100 * (millis - begin) / (gatheredAt - begin)},${99 - 94 * rate / peak}`;
  const points = samples.flatMap(({ from, to, rate }) => [point(from, rate), point(to, rate)]).join(" ");
  const ends = (left, right) => make("div", "ends", left, make("span", "faint", right));
  fill(at("rates"), [
    ends(make("strong", "", size(samples.at(-1).rate, "/s")), `peak ${size(peak, "/s")}`),
    shape("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": true },
      shape("polygon", { points: `0,100 ${points} 100,100` }), shape("polyline", { points })),
    ends(make("span", "faint", `${span} ago`), "now"),
  ]);
}

function showEvents() {
  fill(at("events-title"), [`Events seen by node ${overview.cluster.node}`]);
  fillList("events", overview.events, (event) => {
    const date = new Date(event.unix_millis);
    const when = date.toDateString() === new Date().toDateString() ? date.toLocaleTimeString() : date.toLocaleString();
    return make("li", "", make("span", "faint", when), make("span", "", event.text));
  });
}

function show() {
  at("main").hidden = false;
  const { cluster, node } = overview.cluster;
  fill(at("cluster"), [`cluster ${cluster || "not founded"}, as node ${node} sees it`]);
  const parts = [showFindings, showShards, showEngines, showBuckets, showS3, showNodes, showRates, showEvents];
  for (const part of parts) part();
}

async function fetchDocument(name, token) {
  if (token && !/^[!-~]+$/.test(token)) throw new Error("The text after `#token=` in the address is no token.");
  const headers = token ? { Authorization: `Bearer ${token}` } : {};
  // A proxy may serve the page under any path, with or without a slash at its end.
  const url = `${location.origin}${location.pathname.replace(/\/$/, "")}/v1/${name}`;
  const answer = await fetch(url, { cache: "no-store", headers, signal: AbortSignal.timeout(ANSWER_MILLIS) })
    .catch(() => { throw new Error("The node does not answer. Try the page of another node."); });
  const body = await answer.json().catch(() => null);
  if (answer.ok && (body?.verdict || body?.state)) return body;
  if (!body?.error) throw new Error(`The answer is cut off, or comes from a proxy (HTTP ${answer.status}).`);
  const hint = answer.status === 401 ? " Add `#token=TOKEN` to the address." : "";
  throw new Error(`The node says: ${body.error}.${hint}`, { cause: answer.status });
}

function showVerdict({ state, severity, summary }) {
  if (state === "degraded" && severity === "notice") showBanner("busy", "The cluster works, with notices", summary);
  else showBanner(tone(state), `The cluster is ${state}`, summary);
}

async function look() {
  const begun = performance.now();
  // A browser sends the part of the address after `#` neither in a request nor as its `Referer`.
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  try {
    // A proxy may add the token, so the overview is tried in any case.
    const next = await fetchDocument("overview", token).catch((error) => {
      if (token || error.cause !== 401) throw error;
      return fetchDocument("verdict").catch(() => { throw error; });
    });
    if (next.verdict) {
      // The members read their counters at the beginning. The answer may then wait for a silent one.
      noteRates(next, begun);
      [overview, gatheredAt] = [next, begun];
      show();
    } else at("main").hidden = true;
    showVerdict(next.verdict ?? { ...next, summary: WITHOUT_TOKEN });
    at("main").className = "";
  } catch (error) {
    const age = overview ? ` The figures below are ${time((performance.now() - gatheredAt) / 1000)} old.` : "";
    showBanner("bad", "No verdict", error.message + age);
    at("main").className = "stale";
  }
  // A cluster that answers slowly is asked less often.
  setTimeout(look, Math.min(ANSWER_MILLIS, Math.max(PAUSE_MILLIS, 2 * (performance.now() - begun))));
}

function on(id, type, change) {
  at(id).addEventListener(type, (event) => {
    change(event);
    show();
  });
}

for (const id of ["findings", "buckets", "events"]) {
  on(`all-${id}`, "click", () => unfolded.delete(id) || unfolded.add(id));
}
on("previous", "click", () => { firstRow -= ROWS_MAX; });
on("next", "click", () => { firstRow += ROWS_MAX; });
on("find", "input", () => { firstRow = 0; });
on("map", "click", ({ target }) => { at("find").value = target.title.replace("shard ", ""); });
look();
