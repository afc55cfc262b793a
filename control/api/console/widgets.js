// Building blocks of the pages. All text becomes text nodes: nothing here parses markup.

import { context } from "./api.js";

/** An element. `name` may have classes, as in `span.badge.good`; `properties` are optional; absent children are skipped. */
export function h(name, ...children) {
  const [tag, ...classes] = name.split(".");
  const element = document.createElement(tag);
  element.className = classes.join(" ");
  const { style, ...properties } = children[0]?.constructor === Object ? children.shift() : {};
  Object.assign(element, properties);
  Object.assign(element.style, style);
  return fill(element, ...children);
}

export function fill(element, ...children) {
  const content = document.createDocumentFragment();
  // A call takes a limited number of arguments.
  for (const child of children.flat(Infinity)) if (child || child === 0) content.append(child);
  element.replaceChildren(content);
  return element;
}

let isPointerDown = false;
addEventListener("pointerdown", () => (isPointerDown = true));
for (const name of ["pointerup", "pointercancel"]) addEventListener(name, () => (isPointerDown = false));

/** Replaces the content of an element if it differs, unless that would take a selection, a click or the keyboard's focus away. */
export function refill(element, ...children) {
  const selection = getSelection();
  const isSelected = !selection.isCollapsed && element.contains(selection.anchorNode);
  if (isSelected || (isPointerDown && element.matches(":hover")) || element.querySelector(":focus-visible")) return;
  const next = fill(element.cloneNode(), ...children);
  if (!next.isEqualNode(element)) element.replaceChildren(...next.childNodes);
}

const ICONS = {
  overview: "M3 3h6v8H3zM11 3h6v4h-6zM11 9h6v8h-6zM3 13h6v4H3z",
  branches: "M6 7v6M14 8q0 4-8 4M4 5a2 2 0 1 0 4 0a2 2 0 1 0-4 0M4 15a2 2 0 1 0 4 0a2 2 0 1 0-4 0M12 6a2 2 0 1 0 4 0a2 2 0 1 0-4 0",
  storage: "M4 5a6 2 0 1 0 12 0A6 2 0 1 0 4 5M4 5v10a6 2 0 0 0 12 0V5M4 10a6 2 0 0 0 12 0",
  backups: "M3 4h14v4H3zM4.5 8v8h11V8M8 11h4",
  nodes: "M3 4h14v5H3zM3 11h14v5H3zM6 6.5h1M6 13.5h1",
  events: "M3 10a7 7 0 1 0 14 0a7 7 0 1 0-14 0M10 6v4l3 2",
  editor: "M3 4h14v12H3zM6 8l2.5 2L6 12M10.5 12.5H14",
  tables: "M3 4h14v12H3zM3 8h14M3 12h14M8 8v8",
  diff: "M5 3h7l3 3v11H5zM8 8h4M10 6v4M8 13.5h4",
  roles: "M3 13a3.5 3.5 0 1 0 7 0a3.5 3.5 0 1 0-7 0M9 10.5L16 3.5M13.5 6L16 8.5",
  replication: "M3 7h13l-3-3M17 13H4l3 3",
  sessions: "M7 7a3 3 0 1 0 6 0a3 3 0 1 0-6 0M4 17q1-5 6-5t6 5",
  insights: "M3 9a6 6 0 1 0 12 0A6 6 0 1 0 3 9M13.5 13.5L17 17M7 11V9M9 11V7M11 11V8",
  advisor: "M7.5 14v-1.7a5 5 0 1 1 5 0V14zM8 17h4",
  budgets: "M3 10a7 7 0 1 0 14 0a7 7 0 1 0-14 0M10 3v7h7M10 10l-5 5",
  monitoring: "M2 10h4l2.5-6l3 12l2.5-6h4",
};

export function icon(name) {
  const [svg, path] = ["svg", "path"].map(tag => document.createElementNS("http://www.w3.org/2000/svg", tag));
  svg.setAttribute("viewBox", "0 0 20 20");
  svg.setAttribute("aria-hidden", "true");
  path.setAttribute("d", ICONS[name]);
  svg.append(path);
  return svg;
}

export const card = (title, actions, ...children) =>
  h("section.card", title && h("header", h("h2", title), h("div.actions", actions)), ...children);
export const empty = text => h("p.empty", text);
/** `tone` is good, warn, bad or plain. */
export const badge = (tone, text) => h(`span.badge.${tone}`, text);
export const tile = (label, value, remark) => h("div.tile", h("span", label), h("strong", value), h("small", remark));
export const field = (label, input, help) => h("label.field", h("span", label), input, help && h("small", help));
export const bar = parts => h("div.bar", parts.map(({ share, color, title = "" }) => h("i", { title, style: { width: `${share * 100}%`, background: color } })));

export function select(label, options, value, onchange) {
  const choices = options.map(option => (Array.isArray(option) ? option : [option, option]));
  const element = h("select", { ariaLabel: label }, choices.map(([value, text]) => h("option", { value }, text)));
  element.value = value;
  element.onchange = () => onchange?.(element.value);
  return element;
}

/** `columns` are pairs of a heading and a function of the row. A heading that starts with `>` is aligned to the right. */
export function table(columns, rows, whenEmpty) {
  if (!rows.length && whenEmpty) return empty(whenEmpty);
  const kind = heading => (heading.startsWith(">") ? ".number" : "");
  const head = h("tr", columns.map(([heading]) => h(`th${kind(heading)}`, heading.replace(/^>/, ""))));
  const body = rows.map(row => h("tr", columns.map(([heading, cell]) => h(`td${kind(heading)}`, cell(row)))));
  return h("div.scroll", h("table", h("thead", head), h("tbody", body)));
}

/** A button that changes something. It is disabled for a token that can only read. `name` may have classes. */
export function action(label, onclick, name = "button") {
  const disabled = !context.cluster.canOperate;
  return h(name, { type: "button", onclick, disabled, title: disabled ? "This token is read-only" : "" }, label);
}

export function toast(text) {
  const element = h("div.toast", { role: "status" }, text);
  document.querySelector(".toast")?.remove();
  document.body.append(element);
  setTimeout(() => element.remove(), 4000);
}

/**
 * A modal dialog. `run` is called when it is confirmed; an error keeps it open, and a text that it returns is shown.
 * The server may carry a request out although its sender has left, so the dialog cannot be cancelled while `run` runs.
 * A dialog with `danger` has the focus on Cancel. With `typeToConfirm` that text must be typed first.
 */
export function ask({ title, text, fields = [], confirm, danger, typeToConfirm, run }) {
  const problem = h("p.problem", { role: "alert" });
  const submit = confirm && h(danger ? "button.danger" : "button.primary", { disabled: Boolean(typeToConfirm) }, confirm);
  const typed = typeToConfirm && h("input", { name: "confirm", autocomplete: "off", oninput: () => setRunning(isRunning) });
  const cancel = h("button", { type: "button", autofocus: danger && !typed, onclick: () => dialog.close() }, confirm ? "Cancel" : "Close");
  let isRunning = false;
  const setRunning = (/** @type {boolean} */ value) => {
    isRunning = value;
    cancel.disabled = value;
    submit.disabled = value || Boolean(typed && typed.value !== typeToConfirm);
    dialog.setAttribute("closedby", value ? "none" : "closerequest");
    dialog.ariaBusy = String(value);
  };
  const onsubmit = async event => {
    event.preventDefault();
    if (!submit || submit.disabled || !dialog.open) return;
    setRunning(true);
    try {
      const done = await run();
      setRunning(false);
      dialog.close();
      if (done) toast(done);
    } catch (error) {
      fill(problem, error.message);
      setRunning(false);
    }
  };
  // The browser's Back button can change the branch on which `run` would act.
  const leave = () => isRunning || dialog.close();
  addEventListener("hashchange", leave);
  const oncancel = (/** @type {Event} */ event) => {
    if (isRunning) event.preventDefault();
  };
  const onclose = () => {
    // A browser without `closedby` closes a dialog at the second Escape in any case.
    if (isRunning) return dialog.showModal();
    removeEventListener("hashchange", leave);
    dialog.remove();
    // The focus has returned to a button, where it would keep its table from being refreshed.
    document.activeElement?.blur();
    dispatchEvent(new Event("refresh"));
  };
  const body = [h("h2", title), text && h("p", text), fields, typed && field(`Type ${typeToConfirm} to confirm`, typed), problem];
  const dialog = h("dialog", { oncancel, onclose }, h("form", { onsubmit }, body, h("footer", cancel, submit)));
  document.body.append(dialog);
  dialog.showModal();
}

export function copyable(text) {
  const code = h("code", text);
  const onclick = async () => {
    // The clipboard's API exists only on https and on loopback.
    getSelection().selectAllChildren(code);
    await (navigator.clipboard?.writeText(text) ?? Promise.reject()).catch(() => document.execCommand("copy"));
    getSelection().removeAllRanges();
    toast("Copied");
  };
  return h("div.copyable", code, h("button", { type: "button", onclick }, "Copy"));
}
