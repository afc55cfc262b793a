// The limits of a branch: their summary, and the dialog that changes them.

import { call } from "../api.js";
import { bytes, counted, duration, shortName } from "../format.js";
import { ask, field, h } from "../widgets.js";

const MIB = 2 ** 20;
const LIMITS = [
  { name: "connections", label: "Connections", unit: 1, show: value => counted(value, "connection") },
  { name: "cpuWeight", label: "CPU weight (main has 100)", unit: 1, show: value => `weight ${value}`, placeholder: "25" },
  { name: "sizeBytes", label: "Size in MiB", unit: MIB, show: value => `size ${bytes(value)}` },
  { name: "active", label: "Statements at once", unit: 1, show: value => `${value} at once` },
  { name: "memoryBytes", label: "Memory in MiB", unit: MIB, show: value => `memory ${bytes(value)}` },
  { name: "timeMs", label: "Seconds for a statement", unit: 1000, show: value => `${duration(value / 1000)} a statement` },
  { name: "logBytesPerSecond", label: "Log in MiB per second", unit: MIB, show: value => `log ${bytes(value)}/s` },
];

export const limitSummary = ({ limits }) => limits && h("small", LIMITS.filter(({ name }) => name in limits).map(({ name, show }) => show(limits[name])).join(", "));

export function changeLimits(branch) {
  const { limits = {} } = branch;
  const inputs = LIMITS.map(({ name, unit, placeholder = "none" }) =>
    h("input", { name, type: "number", min: 0, step: "any", placeholder, value: name in limits ? limits[name] / unit : "" }));
  const run = async () => {
    const given = LIMITS.flatMap(({ name, unit }, at) => (inputs[at].value === "" ? [] : [[name, Math.round(inputs[at].value * unit)]]));
    await call(`branches/${encodeURIComponent(shortName(branch))}/limits`, { method: "PUT", body: Object.fromEntries(given) });
    return "Limits saved";
  };
  const fields = LIMITS.map(({ label }, at) => field(label, inputs[at]));
  ask({ title: `Limits of ${shortName(branch)}`, text: "They bind every role of the branch, including superusers.", fields, confirm: "Save limits", run });
}
