// Draws the page. A page describes itself as a tree of views, and `redraw` changes only the elements that differ, so
// focus, selection and typed text survive four updates a second.
//
// This is the only file that creates elements. Text becomes a text node, and is escaped here, so no page can forget to.

import { escaped } from "./escape.js";

/** @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Props */
/** @typedef {{ tag: string, props: Props, children: Child[], part?: { subject: unknown, start: () => () => Child } }} View */
/** @typedef {View | string | false | null | undefined | Children} Child */
/** @typedef {{ readonly [index: number]: Child, readonly length: number }} Children */
/** @typedef {{ node: Element | Text, tag: string, props: Props, children: Map<string, Drawn>, part?: { subject: unknown, view: () => Child, isStale: boolean }, parent?: Drawn }} Drawn */

const SVG = "http://www.w3.org/2000/svg";

/**
 * Describes an element. `spec` is its tag, then any classes, each after a dot. In `props`, `key` identifies the element
 * among its siblings, and `onclick` and the like are listeners.
 * @param {string} spec @param {Props | null} [props] @param {Child[]} children @returns {View}
 */
export function h(spec, props, ...children) {
  const [tag = "div", ...classes] = spec.split(".");
  if (props?.class) classes.push(String(props.class));
  return { tag, props: { ...props, class: classes.join(" ") || null }, children };
}

/**
 * A part of a page with a state of its own, such as whether it is unfolded. `start` returns its view, and runs again
 * only if `subject` becomes another object. Otherwise only an event within the part draws it again, so a long one costs
 * nothing while the rest of the page is live.
 * @param {unknown} subject @param {() => () => Child} start @returns {View}
 */
export const part = (subject, start) => ({ ...h("div.part", null), part: { subject, start } });

/** Text whose line breaks stay. @param {string} text */
export const lines = (text) => h("span.lines", null, text);

/** @type {(() => void) | null} */
let draw = null;
let isDue = false;

/** Shows `view` in `element`, now and after each `redraw`. @param {Element} element @param {() => Child} view */
export function mount(element, view) {
  const root = { node: element, tag: "", props: {}, children: new Map() };
  draw = () => drawChildren(root, [view()]);
  draw();
}

/** Whether a mouse is on such an element. A finger does not count, since its hover never ends. @param {string} selector */
export const isPointedAt = (selector) =>
  !matchMedia("(pointer: coarse)").matches && document.querySelector(`:is(${selector}):hover`) !== null;

/** Draws the page again before the next frame. */
export function redraw() {
  if (isDue) return;
  isDue = true;
  requestAnimationFrame(() => {
    isDue = false;
    draw?.();
  });
}

/**
 * Gives each child a key. An absent child keeps its position, so that its siblings keep their elements.
 * @param {Children} children @param {string} path @param {Map<string, View | string>} found
 */
function flatten(children, path = "", found = new Map()) {
  for (let index = 0; index < children.length; index++) {
    const child = children[index];
    if (!child) continue;
    if (typeof child === "string") found.set(`${path}${index}`, child);
    else if ("tag" in child) found.set(`${path}${child.tag} ${child.props.key ?? `#${index}`}`, child);
    else flatten(child, `${path}${index}/`, found);
  }
  return found;
}

/** @param {Drawn} parent @param {Children} children */
function drawChildren(parent, children) {
  const wanted = flatten(children);
  for (const [key, drawn] of parent.children) {
    if (wanted.has(key)) continue;
    drawn.node.remove();
    parent.children.delete(key);
  }
  let next = parent.node.firstChild;
  for (const [key, view] of wanted) {
    const drawn = parent.children.get(key) ?? create(view, parent);
    parent.children.set(key, drawn);
    update(drawn, view);
    if (drawn.node === next) next = drawn.node.nextSibling;
    else parent.node.insertBefore(drawn.node, next);
  }
}

/** @param {View | string} view @param {Drawn} parent @returns {Drawn} */
function create(view, parent) {
  const empty = { parent, props: {}, children: new Map() };
  if (typeof view === "string") return { node: document.createTextNode(""), tag: "", ...empty };
  const isSvg = view.tag === "svg" || parent.node instanceof SVGElement;
  const node = isSvg ? document.createElementNS(SVG, view.tag) : document.createElement(view.tag);
  return { node, tag: view.tag, ...empty };
}

/** @param {Drawn} drawn @param {View | string} view */
function update(drawn, view) {
  if (typeof view !== "string") {
    for (const name of Object.keys({ ...drawn.props, ...view.props })) set(drawn, name, view.props[name]);
    if (view.part) return drawPart(drawn, view.part);
    drawn.part = undefined;
    drawChildren(drawn, view.children);
  } else if (drawn.props.text !== view) {
    drawn.props.text = view;
    drawn.node.nodeValue =
      drawn.parent?.props.class === "lines" ? view.split("\n").map(escaped).join("\n") : escaped(view);
  }
}

/** @param {Drawn} drawn @param {NonNullable<View["part"]>} wanted */
function drawPart(drawn, { subject, start }) {
  if (!drawn.part || drawn.part.subject !== subject) drawn.part = { subject, view: start(), isStale: true };
  if (drawn.part.isStale) drawChildren(drawn, [drawn.part.view()]);
  drawn.part.isStale = false;
}

/** @param {Drawn} drawn @param {string} name @param {Props[string]} value */
function set(drawn, name, value) {
  const element = /** @type {Element} */ (drawn.node);
  if (name === "key" || drawn.props[name] === value) return;
  if (name.startsWith("on")) {
    if (!(name in drawn.props)) element.addEventListener(name.slice(2), (event) => notify(drawn, name, event));
  } else if (value === false || value === null || value === undefined) element.removeAttribute(name);
  else element.setAttribute(name, value === true ? "" : escaped(String(value)));
  drawn.props[name] = value;
}

/** @param {Drawn} drawn @param {string} name @param {Event} event */
function notify(drawn, name, event) {
  const listener = drawn.props[name];
  if (typeof listener === "function") listener(event);
  for (let outer = drawn.parent; outer; outer = outer.parent) if (outer.part) outer.part.isStale = true;
  redraw();
}
