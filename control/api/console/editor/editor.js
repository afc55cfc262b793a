// The SQL editor. Each run is a session of its own, as a role whose password is kept only in this page's memory.

import { call, context, ofBranch } from "../api.js";
import { count, counted, duration } from "../format.js";
import { planTree } from "./plan.js";
import { action, card, empty, field, fill, h, select } from "../widgets.js";

const KEYWORDS = new Set(`add all alter analyze and as asc begin between by case check column commit constraint create cross default delete desc
  distinct do drop else end except exists explain false for foreign from full function grant group having if in index inner insert intersect into
  is join key lateral left like limit not null offset on or order outer over partition primary references returning right role rollback select set
  show table then true truncate union unique update using values view when where with`.split(/\s+/));
const TOKENS = /(--.*|\/\*[^]*?(?:\*\/|$))|('[^']*'?)|("[^"]*"?)|(\b\d[\d.]*)|(\w+)|[^]/g;
const MAX_HIGHLIGHTED = 50000;
const MAX_HISTORY = 20;

export const login = { user: "postgres", password: "", database: "postgres" };
/** The last texts that were run, and the one in the editor. They may hold secrets, so they are not stored. */
let history = [];
let draft = "SELECT current_user, now(), version();";

function highlighted(text) {
  if (text.length > MAX_HIGHLIGHTED) return text;
  const parts = [""];
  for (const [token, comment, string, , number, name] of text.matchAll(TOKENS)) {
    const kind = comment ? "comment" : string ? "string" : number ? "literal" : KEYWORDS.has(name?.toLowerCase()) && "keyword";
    if (kind) parts.push(h(`span.${kind}`, token), "");
    else parts[parts.length - 1] += token;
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
  const input = (name, properties) => h("input", { name, value: login[name], spellcheck: false, oninput: event => (login[name] = event.target.value), ...properties });
  const password = input("password", { type: "password", autocomplete: "off" });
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
      const body = { ...login, password: login.password || undefined, sql, explain };
      const answer = await call(ofBranch("sql"), { method: "POST", body, signal: running.signal });
      fill(output, outcome(answer));
      if (answer.failure?.sqlstate === "28P01") password.focus();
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
  const hint = h("span.remark", "Ctrl+Enter runs the selection, or all. Analyze runs the statement and rolls it back.");
  paint();
  showHistory();
  const account = h("div.fields", field("Role", input("user")), field("Password", password), field("Database", input("database")));
  const content = [card(null, null, account, h("div.editor", colors, text), h("footer", h("div.actions", buttons), hint)), output];
  return { actions: recent, content, leave: () => running?.abort() };
}
