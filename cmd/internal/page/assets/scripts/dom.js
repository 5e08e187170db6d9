// Builds elements, and updates the page with them.
//
// Every part of the page is a function from the view to new elements. render copies only the differences into the
// page. So the focus and a text selection survive an update, CSS transitions run, and a screen reader announces only
// what has changed. Text always enters as a text node, never as HTML.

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

/** Returns text that only screen readers present. */
export function spoken(text) {
  return html("span", { class: "spoken" }, text);
}

/** Makes the children of the element with an ID equal to the given ones. */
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

  // The Content-Security-Policy forbids the attribute "style", but allows this.
  for (const [name, value] of Object.entries(style)) {
    element.style.setProperty(name, value);
  }

  element.append(...children.flat(Infinity).filter(isPresent));
  return element;
}

/** Nodes stand for the same thing if they are of one type and have the same attribute "data-key", or none. */
function isSame(a, b) {
  return a.nodeName === b.nodeName && a.dataset?.key === b.dataset?.key;
}

function updateChildren(parent, model) {
  const wanted = [...model.childNodes];

  // Moving an element would take the focus from it, so those that are gone are removed first.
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
