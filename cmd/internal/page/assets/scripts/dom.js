// Helpers for building elements and updating the page with them.
//
// Each part of the page is a function that builds new elements from the view, and render applies only the differences
// to the DOM. This preserves the focus and text selections, lets CSS transitions run, and makes screen readers announce
// only what has changed. Text is always inserted as a text node, never as HTML.

const svgNamespace = "http://www.w3.org/2000/svg";

/**
 * Returns an HTML element. The attribute "style" is an object of CSS properties. Attributes and children that are
 * null, undefined or false are left out.
 */
export function html(tag, attributes, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/** Returns an SVG element; the arguments are the same as for html. */
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS(svgNamespace, tag), attributes, children);
}

/** Returns text that is visible only to screen readers. */
export function spoken(text) {
  return html("span", { class: "spoken" }, text);
}

/** Updates the children of the element with the given ID to match the given children. */
export function render(id, ...children) {
  updateChildren(document.getElementById(id), html("div", {}, children));
}

function isPresent(value) {
  return value !== null && value !== undefined && value !== false;
}

function fill(element, { style = {}, ...attributes }, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (isPresent(value)) {
      element.setAttribute(name, value);
    }
  }

  // The Content-Security-Policy forbids the "style" attribute, but allows setting properties from a script.
  for (const [name, value] of Object.entries(style)) {
    element.style.setProperty(name, value);
  }

  element.append(...children.flat(Infinity).filter(isPresent));
  return element;
}

/** Two nodes match if they have the same type and the same "data-key" attribute, which may be absent from both. */
function isSame(a, b) {
  return a.nodeName === b.nodeName && a.dataset?.key === b.dataset?.key;
}

function updateChildren(parent, model) {
  const wanted = [...model.childNodes];

  // Remove obsolete children first, so that the others need not be moved. Moving an element makes it lose the focus.
  for (const child of [...parent.childNodes]) {
    if (!wanted.some((node) => isSame(node, child))) {
      child.remove();
    }
  }

  for (const [position, node] of wanted.entries()) {
    const existing = parent.childNodes[position];
    if (existing && isSame(existing, node)) {
      updateNode(existing, node);
    } else {
      parent.insertBefore(node, existing ?? null);
    }
  }

  while (parent.childNodes.length > wanted.length) {
    parent.lastChild.remove();
  }
}

function updateNode(node, model) {
  if (node.nodeType === Node.ELEMENT_NODE) {
    updateAttributes(node, model);
    updateChildren(node, model);
  } else if (node.data !== model.data) {
    node.data = model.data;
  }
}

function updateAttributes(element, model) {
  for (const name of element.getAttributeNames()) {
    if (!model.hasAttribute(name)) {
      element.removeAttribute(name);
    }
  }

  for (const { name, value } of model.attributes) {
    if (element.getAttribute(name) === value) {
      continue;
    }

    if (name === "style") {
      element.style.cssText = value;
    } else {
      element.setAttribute(name, value);
    }
  }
}
