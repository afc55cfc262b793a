// The difference between the schema of the present branch and that of another.

import { call, context, ofBranch } from "../api.js";
import { credentials, loginFields, succeeded } from "../editor/login.js";
import { count, counted, shortName } from "../format.js";
import { lineDifference } from "../lines.js";
import { action, badge, card, empty, field, fill, h, select } from "../widgets.js";

/** Objects that are shown. The filter finds the others. */
const MAX_SHOWN = 100;
const TONES = { ADDED: "good", REMOVED: "bad", CHANGED: "warn" };

/** The differences of one object: its own, if it has one, and those of its parts. */
function object([name, differences]) {
  const own = differences.find(one => !one.part);
  const change = own?.change ?? "CHANGED";
  const row = one => h("div.difference", h("div", h("small", one.part ? one.kind : "definition"), h("b.name", one.part)), lineDifference(one.before, one.after));
  return card([h("span", name), own && h("small", own.kind), badge(TONES[change], change.toLowerCase())], null, differences.map(row));
}

export function schemaDiff() {
  let [found, running] = [null, null];
  const [choice, output] = [h("div"), h("div.stack.output")];
  const basePassword = h("input", { name: "basePassword", type: "password", autocomplete: "off", placeholder: "The same" });
  const show = () => {
    if (!found) return;
    const { differences, differenceCount, base } = found;
    if (!differenceCount) return fill(output, h("p.notice.good", `This database has the same schema in ${base} and ${context.branch}.`));
    const matching = differences.filter(one => `${one.kind} ${one.object} ${one.part ?? ""}`.toLowerCase().includes(search.value.toLowerCase()));
    const objects = [...Map.groupBy(matching, one => one.object)];
    const remarks = [
      `${counted(differenceCount, "difference")} from ${base} (−) to ${context.branch} (+).`,
      differences.length < differenceCount && `Only ${count(differences.length)} of them were returned.`,
      objects.length > MAX_SHOWN && `The first ${MAX_SHOWN} of ${count(objects.length)} objects are shown; the filter finds the others.`,
    ];
    fill(output, h("p.remark", remarks.filter(Boolean).join(" ")), objects.slice(0, MAX_SHOWN).map(object));
  };
  const compare = async () => {
    const base = choice.querySelector("select")?.value;
    if (!base || !context.cluster.canOperate) return;
    running?.abort();
    [found, running] = [null, new AbortController()];
    fill(output, empty("Comparing…"));
    try {
      const body = { base, login: credentials(), basePassword: basePassword.value || undefined };
      found = { ...succeeded(await call(ofBranch("schema:diff"), { method: "POST", body, signal: running.signal })), base };
      show();
    } catch (error) {
      if (error.name !== "AbortError") fill(output, h("p.notice.bad", { role: "alert" }, error.message));
    }
  };
  const button = action("Compare", compare, "button.primary");
  button.hidden = true;
  call("branches").then(({ branches }) => {
    const others = branches.filter(branch => branch.state === "READY").map(shortName).filter(name => name !== context.branch);
    const parent = branches.find(branch => shortName(branch) === context.branch)?.parent;
    fill(choice, field("Base branch", select("Base branch", others, others.includes(parent) ? parent : others[0])));
    button.hidden = !others.length;
    if (!others.length) fill(output, empty("There is no other branch to compare with."));
  }, error => fill(output, h("p.notice.bad", { role: "alert" }, error.message)));
  const search = h("input", { type: "search", placeholder: "Filter", ariaLabel: "Filter", oninput: show });
  const form = h("div.login", choice, loginFields({ onEnter: compare }), field("Password on the base", basePassword), button);
  return { actions: search, content: [card(null, null, form), output], leave: () => running?.abort() };
}
