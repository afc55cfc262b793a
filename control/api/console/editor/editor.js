// The SQL editor. Each run is a session of its own, as a role whose password is kept only in this page's memory.

import { call, context, ofBranch } from "../api.js";
import { count, counted, duration } from "../format.js";
import { action, card, empty, fill, h, select } from "../widgets.js";
import { completion } from "./completion.js";
import { credentials, login, loginFields } from "./login.js";
import { planTree } from "./plan.js";
import { forgetNames } from "./suggestions.js";
import { MAX_LENGTH, isKeyword, tokens } from "./syntax.js";

const MAX_HISTORY = 20;

/** The last texts that were run, and the one in the editor. They may hold secrets, so they are not stored. */
let history = [];
let draft = "SELECT current_user, now(), version();";

function highlighted(text) {
  if (text.length > MAX_LENGTH) return text;
  const parts = [""];
  for (const token of tokens(text)) {
    const kind = ["comment", "string", "literal"].includes(token.kind) ? token.kind : isKeyword(token) && "keyword";
    if (kind) parts.push(h(`span.${kind}`, token.text), "");
    else parts[parts.length - 1] += token.text;
  }
  return parts;
}

function download({ columns, rows }) {
  const cell = value => (value === null ? "" : `"${value.replaceAll('"', '""')}"`);
  const href = URL.createObjectURL(new Blob([columns, ...rows].map(row => `${row.map(cell)}\r\n`), { type: "text/csv" }));
  h("a", { href, download: "result.csv" }).click();
  URL.revokeObjectURL(href);
}

function planIn({ columns, rows }) {
  if (columns[0] !== "QUERY PLAN" || rows.length !== 1 || !rows[0][0]?.startsWith("[")) return null;
  try {
    return planTree(JSON.parse(rows[0][0]));
  } catch {
    return null;
  }
}

function result(found, time) {
  const { columns, rows, rowCount } = found;
  if (!columns.length) return h("p.notice.good", rowCount ? `Done: ${counted(rowCount, "row")} affected` : "Done", time && h("span.remark", ` · ${time}`));
  const plan = planIn(found);
  if (plan) return card("Plan", null, plan);
  const kinds = columns.map((_, at) => (rows.length && rows.every(row => row[at] === null || /^-?\d+(\.\d+)?$/.test(row[at])) ? ".number" : ""));
  const body = rows.map(row => h("tr", row.map((value, at) => h(`td${kinds[at]}`, value === null ? h("i", "NULL") : value))));
  const grid = h("div.scroll.rows", h("table", h("thead", h("tr", columns.map((name, at) => h(`th${kinds[at]}`, name)))), h("tbody", body)));
  const title = rows.length < rowCount ? `First ${count(rows.length)} of ${count(rowCount)} rows` : counted(rowCount, "row");
  return card([title, h("small", time)], h("button", { onclick: () => download(found) }, "Download CSV"), grid);
}

function outcome({ results, plan, notices, failure, durationMs }) {
  const time = duration(durationMs / 1000);
  const undone = failure && results.length > 0 && "Statements before the error were rolled back, unless a COMMIT followed them.";
  return [
    failure && h("div.notice.bad", { role: "alert" }, h("b", `${failure.sqlstate}: ${failure.message}`), [...failure.details, undone].map(line => line && h("div", line))),
    notices.length > 0 && h("ul.notice.warn", notices.map(notice => h("li", notice))),
    plan && card("Plan", null, planTree(plan)),
    results.map((one, at) => result(one, at === results.length - 1 && time)),
  ];
}

export function editor(parameters) {
  login.database = parameters.get("database") ?? login.database;
  // A link can name a table, and never runs anything.
  if (/^("([^"]|"")+"\.?){2}$/.test(parameters.get("table"))) draft = `SELECT * FROM ${parameters.get("table")} LIMIT 100;`;
  let running = null;
  const [colors, output, recent] = [h("pre", { ariaHidden: true }), h("div.stack.output"), h("span")];
  const paint = () => fill(colors, highlighted((draft = text.value)), "\n");
  const text = h("textarea", { value: draft, spellcheck: false, ariaLabel: "SQL", oninput: paint, onscroll: () => (colors.scrollTop = text.scrollTop) });
  const account = loginFields();
  const showHistory = () => {
    const options = [["", "History"], ...history.map((sql, at) => [at, sql.replace(/\s+/g, " ").slice(0, 70)])];
    fill(recent, history.length > 0 && select("History", options, "", at => {
      text.value = history[at] ?? text.value;
      paint();
      showHistory();
    }));
  };
  const run = async explain => {
    if (running || !context.cluster.canOperate) return;
    const [from, to] = text.selectionStart < text.selectionEnd ? [text.selectionStart, text.selectionEnd] : [0, undefined];
    const sql = text.value.slice(from, to);
    running = new AbortController();
    stop.hidden = false;
    fill(output, empty("Running…"));
    history = [sql, ...history.filter(other => other !== sql)].slice(0, MAX_HISTORY);
    showHistory();
    try {
      const body = { ...credentials(), sql, explain };
      const answer = await call(ofBranch("sql"), { method: "POST", body, signal: running.signal });
      fill(output, outcome(answer));
      if (answer.failure?.sqlstate === "28P01") account.querySelector("[name=password]").focus();
      if (answer.failure?.position) {
        const at = from + [...sql].slice(0, answer.failure.position - 1).join("").length;
        text.focus();
        text.setSelectionRange(at, at);
        output.firstChild.append(h("div", `At line ${text.value.slice(0, at).split("\n").length}, where the cursor is.`));
      }
    } catch (error) {
      const cancelled = "Cancelled. A statement that had already committed stays committed.";
      fill(output, h("p.notice.bad", { role: "alert" }, error.name === "AbortError" ? cancelled : error.message));
    }
    // The statements may have changed the schema.
    forgetNames();
    running = null;
    stop.hidden = true;
  };
  text.onkeydown = event => {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    run();
  };
  const stop = h("button.danger", { hidden: true, onclick: () => running?.abort() }, "Stop");
  const buttons = [action("Run", () => run(), "button.primary"), action("Explain", () => run("PLAN")), action("Analyze", () => run("ANALYZE")), stop];
  const hint = h("span.remark", "Ctrl+Enter runs the selection, or all. Ctrl+Space suggests, Tab completes. Analyze runs the statement and rolls it back.");
  paint();
  showHistory();
  forgetNames();
  const content = [card(null, null, account, h("div.editor", colors, text, completion(text, colors)), h("footer", h("div.actions", buttons), hint)), output];
  return { actions: recent, content, leave: () => running?.abort() };
}
