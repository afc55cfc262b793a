// The index advisor: indexes to create, their verification on a temporary branch, and indexes to drop.

import { call, link, ofBranch } from "../api.js";
import { bytes, count, counted, dateTime, duration, percent } from "../format.js";
import { action, badge, card, copyable, empty, fill, h, select, table } from "../widgets.js";

const time = ms => (ms < 0 ? "−" : "") + duration(Math.abs(ms) / 1000);
const statement = one => h("code.statement", { title: one.statement }, one.statement);

function measurements(verified) {
  const change = (one, part, show) => (one.before ? `${show(one.before[part])} → ${show(one.after[part])}` : "–");
  const columns = [
    ["Statement", one => [statement(one), one.skipped && h("small", `Not measured: ${one.skipped}`)]],
    [">Calls", one => count(one.calls)],
    [">Time of a call", one => change(one, "ms", time)],
    [">Pages of a call", one => change(one, "pages", count)],
  ];
  const isMeasured = verified.statements.some(one => one.before);
  const gain = isMeasured ? badge(verified.gainMs > 0 ? "good" : "warn", `Measured gain: ${time(verified.gainMs)}`) : badge("plain", "Nothing measured");
  return [h("p", gain, " ", h("small", `built in ${time(verified.buildMs)}`)), table(columns, verified.statements, "No recorded statement would use it without other indexes.")];
}

export function advisor(parameters) {
  const database = parameters.get("database") ?? "postgres";
  const [choice, content, leaving] = [h("span"), h("div.stack"), new AbortController()];

  /** A button that verifies some indexes together, and shows the result in an element. */
  const verifier = (label, indexes, result) => {
    const button = action(label, async () => {
      button.disabled = true;
      fill(result, h("p.remark", { role: "status" }, "Building and measuring on a temporary branch. Leaving this page cancels it."));
      const request = { method: "POST", body: { database, ids: indexes.map(index => index.id) }, signal: leaving.signal };
      fill(result, await call(ofBranch("indexAdvice:verify"), request).then(measurements, error => h("p.problem", { role: "alert" }, error.message)));
      button.disabled = false;
    });
    return button;
  };

  const missing = index => {
    const columns = [["Statement", statement], [">Calls", one => count(one.calls)], [">Estimated gain", one => time(one.gainMs)]];
    const result = h("div.stack", table(columns, index.statements));
    const facts = `${percent(index.gainShare)} of the workload · ${counted(index.statementCount, "statement")} · about ${bytes(index.bytes)} · adds ${time(index.writeMs)} to writes`;
    const redacted = index.isRedacted && h("small", "Its constants are left out. The view alluvium_missing_indexes has them.");
    return card([`Saves ${time(index.gainMs)}`, h("small", facts)], verifier("Verify", [index], result), h("div.body.stack", copyable(`${index.definition};`), redacted, result));
  };

  const show = found => {
    const columns = [
      ["Index", index => index.name],
      ["Table", index => [h("span.remark", `${index.schema}.`), index.table]],
      ["Reason", index => (index.coveredBy ? `covered by ${index.coveredBy}` : "unused")],
      [">Scans", index => count(index.scans)],
      [">Size", index => bytes(index.bytes)],
    ];
    const notes = [
      counted(found.statementCount, "recorded statement"),
      found.skippedCount && `${count(found.skippedCount)} more could not be planned`,
      found.unreachable.length && `no answer from ${found.unreachable.join(", ")}`,
      found.unreadableCount && "other computes are left out for lack of a cluster token",
    ];
    const together = h("div.body.stack", found.missing.length ? h("p.remark", "The gains are estimates for the recorded calls. Verify measures them.") : empty("No index is missing."));
    const all = found.missing.length > 1 && verifier("Verify all", found.missing, together);
    fill(choice, select("Database", found.databases, database, database => (location.hash = link("advisor", { database }))));
    fill(
      content,
      card(["Indexes to create", h("small", notes.filter(Boolean).join(" · "))], all, together),
      found.missing.map(missing),
      card(["Indexes to drop", h("small", `scans since ${dateTime(found.countedSince)}`)], null, table(columns, found.unneeded, "No index is unused or redundant.")),
    );
  };

  // An analysis plans every statement many times, so it is repeated only on request.
  let isWanted = true;
  const refresh = async () => {
    if (!isWanted) return;
    show(await call(ofBranch("indexAdvice", { database }), { signal: leaving.signal }));
    isWanted = false;
  };
  const onclick = () => {
    isWanted = true;
    dispatchEvent(new Event("refresh"));
  };
  return { actions: [h("button", { type: "button", onclick }, "Analyze again"), choice], content, seconds: 60, refresh, leave: () => leaving.abort() };
}
