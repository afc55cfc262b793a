// The list of events.

import { call } from "../api.js";
import { ago, dateTime, word } from "../format.js";
import { badge, card, empty, h, refill, select, table } from "../widgets.js";

const TONES = { INFO: "plain", WARNING: "warn", ERROR: "bad" };

/** A short form for the overview. */
export function eventList(events) {
  const item = event => h("li", h(`i.mark.${TONES[event.severity]}`), h("span", event.message), h("time", { title: dateTime(event.time) }, ago(event.time)));
  return events.length ? h("ul.events", events.map(item)) : empty("No events yet.");
}

export function events() {
  let all = [];
  const list = h("div");
  const show = () => {
    const isShown = event => (level.value === "all" || event.severity !== "INFO") && `${event.kind} ${event.message} ${event.actor}`.toLowerCase().includes(search.value.toLowerCase());
    const columns = [
      ["Time", event => h("time", dateTime(event.time))],
      ["Severity", event => badge(TONES[event.severity], word(event.severity))],
      ["Kind", event => h("code", event.kind)],
      ["Event", event => event.message],
      ["Caused by", event => event.actor],
    ];
    refill(list, table(columns, all.filter(isShown), "No events."));
  };
  const search = h("input", { type: "search", placeholder: "Filter", ariaLabel: "Filter", oninput: show });
  const level = select("Severity", [["all", "All events"], ["problems", "Warnings and errors"]], "all", show);
  const refresh = async () => {
    all = (await call("events")).events;
    show();
  };
  return { actions: [search, level], content: card(null, null, list), seconds: 5, refresh };
}
