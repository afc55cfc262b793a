// The list of suggestions at the editor's caret.

import { fill, h } from "../widgets.js";
import { placeOf, suggestions } from "./suggestions.js";

/** The list opens by itself after so many characters of a name, and after a dot. */
const MIN_PREFIX = 2;

/** The box of the character at an offset in the text of an element. */
function boxAt(element, offset) {
  const [texts, range] = [document.createTreeWalker(element, NodeFilter.SHOW_TEXT), document.createRange()];
  while (texts.nextNode() && offset >= texts.currentNode.length) offset -= texts.currentNode.length;
  range.setStart(texts.currentNode, offset);
  range.setEnd(texts.currentNode, offset + 1);
  return range.getBoundingClientRect();
}

/** Adds completion to a text area. `mirror` shows the same text in the same place, and a line break after it. Returns the list. */
export function completion(text, mirror) {
  const list = h("ul", { id: "suggestions", role: "listbox", ariaLabel: "Suggestions" });
  const [remark, popup] = [h("small"), h("div.completion", { hidden: true, onpointerdown: event => event.preventDefault() })];
  fill(popup, list, remark);
  // Enter stays a line break unless the list was asked for, or an arrow key has chosen in it.
  let [items, place, selected, takesEnter, requests, isInserting] = [[], null, 0, false, 0, false];
  text.setAttribute("aria-autocomplete", "list");
  text.setAttribute("aria-controls", list.id);
  const close = () => {
    requests += 1;
    popup.hidden = true;
    text.removeAttribute("aria-activedescendant");
  };
  const select = at => {
    selected = (at + items.length) % items.length;
    [...list.children].forEach((option, at) => (option.ariaSelected = at === selected));
    list.children[selected].scrollIntoView({ block: "nearest" });
    text.setAttribute("aria-activedescendant", list.children[selected].id);
  };
  const accept = item => {
    text.setSelectionRange(place.start, place.end);
    isInserting = true;
    // Unlike setRangeText, this can be undone.
    document.execCommand("insertText", false, text.value[place.end] === "(" ? item.text.replace(/\($/, "") : item.text);
    isInserting = false;
    close();
  };
  const open = async isAsked => {
    close();
    const [own, here] = [requests, text.selectionStart === text.selectionEnd && placeOf(text.value, text.selectionStart)];
    if (!here || !(isAsked || here.qualifiers.length || here.typed.length >= MIN_PREFIX)) return;
    const found = await suggestions(here);
    const isComplete = found.items.every(item => item.text === here.typed);
    if (own !== requests || (isComplete && !isAsked)) return;
    [items, place, takesEnter] = [found.items, here, isAsked];
    const option = (item, at) => h("li", { id: `suggestion-${at}`, role: "option", onclick: () => accept(item) }, h("code", item.kind === "keyword" ? item.text : item.name), h("small", item.kind));
    fill(list, items.map(option));
    fill(remark, found.problem ? `Names cannot be read. ${found.problem}` : !items.length && "No suggestions");
    popup.hidden = false;
    const [box, frame] = [boxAt(mirror, here.start), mirror.getBoundingClientRect()];
    const left = Math.max(0, Math.min(box.left - frame.left - 11, frame.width - popup.offsetWidth));
    Object.assign(popup.style, { left: `${left}px`, top: `${box.bottom - frame.top + 4}px` });
    if (items.length) select(0);
  };
  text.addEventListener("input", event => {
    const isTyped = event.inputType === "insertText" || (event.inputType === "deleteContentBackward" && !popup.hidden);
    if (isTyped && !isInserting) open(false);
    else close();
  });
  text.addEventListener("keydown", event => {
    const { key } = event;
    const isChoosing = !popup.hidden && items.length > 0 && !(event.ctrlKey || event.metaKey || event.shiftKey || event.isComposing);
    if (key === " " && event.ctrlKey) open(true);
    else if (isChoosing && (key === "ArrowDown" || key === "ArrowUp")) {
      takesEnter = true;
      select(selected + (key === "ArrowDown" ? 1 : -1));
    } else if (isChoosing && (key === "Tab" || (key === "Enter" && takesEnter))) accept(items[selected]);
    else return /^(Escape|Enter|Arrow.*|Home|End|Page.*)$/.test(key) && close();
    event.preventDefault();
  });
  for (const name of ["blur", "pointerdown"]) text.addEventListener(name, close);
  return popup;
}
