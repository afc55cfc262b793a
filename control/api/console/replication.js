// Subscriptions, imports, jobs and slots: a picture of what enters and leaves the branch, and a table.

import { call, ofBranch } from "./api.js";
import { bytes, count, duration } from "./format.js";
import { badge, card, h, refill, table } from "./widgets.js";

/** Flows on each side of the picture. */
const DRAWN = 6;
const RESTING = ["disabled", "detached", "inactive", "held", "connecting"];

const tone = flow => (flow.error || flow.stopped ? "bad" : RESTING.includes(flow.state) ? "plain" : "good");
const lag = flow => (flow.lagSeconds !== undefined ? duration(flow.lagSeconds) : flow.retainedBytes !== undefined && bytes(flow.retainedBytes));

function side(name, flows, whenEmpty) {
  const drawn = flows.slice(0, DRAWN).map(flow =>
    h(`div.flow.${tone(flow)}`, h("div", h("b", flow.name), h("small", flow.kind)), h("span", [flow.state, !flow.error && lag(flow)].filter(Boolean).join(" · "))));
  return h(`div.${name}`, drawn, flows.length > DRAWN && h("small", `and ${count(flows.length - DRAWN)} more`), flows.length === 0 && h("small", whenEmpty));
}

const picture = flows => card(null, null, h("div.flows",
  side("inward", flows.filter(flow => flow.kind !== "slot"), "No sources"),
  h("strong", flows[0].branch),
  side("outward", flows.filter(flow => flow.kind === "slot"), "No consumers")));

export function replication() {
  const [trouble, drawing, list] = [h("div"), h("div"), h("div")];
  const columns = [
    ["Name", flow => [h("b", flow.name), h("small", flow.kind)]],
    ["Database", flow => flow.database],
    ["State", flow => [badge(`${tone(flow)}.dot`, flow.state), (flow.error || flow.stopped) && h("small", flow.error || flow.stopped)]],
    [">Lag", lag],
    ["Detail", flow => flow.detail],
  ];
  const refresh = async () => {
    const { flows, unreachable } = await call(ofBranch("replication"));
    refill(trouble, unreachable.length > 0 && h("ul.notice.warn", unreachable.map(node => h("li", `compute ${node} does not answer`))));
    refill(drawing, flows.length > 0 && picture(flows));
    refill(list, table(columns, flows, "No subscriptions, slots, jobs or imports on a running primary."));
  };
  return { content: [trouble, drawing, card(null, null, list)], seconds: 2, refresh };
}
