/** Runs in the page. Describes each text or control that leaves its card or the screen, or lies on another. */
export function findOverlaps() {
  const found = [];
  const width = document.documentElement.clientWidth;
  if (document.documentElement.scrollWidth > width)
    found.push(`the page is ${document.documentElement.scrollWidth} pixels wide`);

  /** The part of `box` that no ancestor clips, or null. */
  function visiblePart({ left, right, top, bottom }, element) {
    for (let outer = element; outer; outer = outer.parentElement) {
      const style = getComputedStyle(outer);
      if (style.overflowX === "visible" || (style.display === "inline" && !(outer instanceof SVGElement))) continue;
      const clip = (outer instanceof SVGSVGElement ? outer.firstElementChild : outer).getBoundingClientRect();
      [left, right] = [Math.max(left, clip.left), Math.min(right, clip.right)];
      [top, bottom] = [Math.max(top, clip.top), Math.min(bottom, clip.bottom)];
    }
    return right - left > 1 && bottom - top > 1 ? { left, right, top, bottom } : null;
  }

  const items = [];
  const add = (element, box, name) => {
    const part = visiblePart(box, element);
    if (part) items.push({ element, name: name.slice(0, 40), ...part });
  };
  const texts = document.createTreeWalker(document.getElementById("console"), NodeFilter.SHOW_TEXT);
  for (let text; (text = texts.nextNode());) {
    const range = document.createRange();
    range.selectNode(text);
    for (const { left, right, top, height } of text.data.trim() ? range.getClientRects() : []) {
      // A line's box is taller than its letters.
      add(text.parentElement, { left, right, top: top + height / 5, bottom: top + height - height / 5 }, text.data);
    }
  }
  for (const element of document.querySelectorAll("button, .button, .tag, svg.seal, .stop rect, .tree rect")) {
    const owner = element.tagName === "rect" ? element.parentElement : element;
    add(owner, element.getBoundingClientRect(), `<${element.tagName}>${owner.textContent}`);
  }

  for (const [index, item] of items.entries()) {
    const frame = item.element.parentElement.closest("button, .button, .card, .notice")?.getBoundingClientRect() ?? {
      left: 0,
      right: width,
    };
    if (item.left < frame.left - 1 || item.right > frame.right + 1) found.push(`"${item.name}" leaves its frame`);
    for (const other of items.slice(index + 1)) {
      const across = Math.min(item.right, other.right) - Math.max(item.left, other.left);
      const down = Math.min(item.bottom, other.bottom) - Math.max(item.top, other.top);
      if (across <= 1 || down <= 1 || item.element.contains(other.element) || other.element.contains(item.element))
        continue;
      found.push(`"${item.name}" lies on "${other.name}"`);
    }
  }
  return found;
}
