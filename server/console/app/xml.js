// XML documents of S3, which the browser parses.

const rules = window.trustedTypes ? window.trustedTypes.createPolicy('xml', { createHTML: (s) => s }) : { createHTML: (s) => s };

export function parse(source) {
  return new DOMParser().parseFromString(rules.createHTML(source || '<empty/>'), 'application/xml');
}

const kids = (el) => Array.from((el && el.documentElement ? el.documentElement : el)?.children || []);

// all returns the children of el with a name, or for a path 'A/B' their children.
export function all(el, path) {
  let found = [el];
  for (const name of path.split('/')) found = found.flatMap((e) => kids(e).filter((k) => k.localName === name));
  return found;
}

export const one = (el, path) => all(el, path)[0] || null;

// text returns the text of the first such element, or of el itself without a path.
export function text(el, path) {
  const found = path ? one(el, path) || (el.querySelector ? el.querySelector(path.split('/').pop()) : null) : el;
  return found ? found.textContent : '';
}

// decode decodes a key of a listing with the encoding type url.
export const decode = (s) => decodeURIComponent(s.replace(/\+/g, ' '));

const escape = (s) => String(s).replace(/[&<>"\r]/g, (c) => '&#' + c.charCodeAt(0) + ';');

// x writes an element: x('Rule', x('ID', 'one')). It omits null children and escapes plain text.
export function x(name, ...parts) {
  const body = parts.flat().filter((p) => p !== null && p !== undefined && p !== false).map((p) => (p instanceof Written ? p.source : escape(p))).join('');
  return new Written('<' + name + '>' + body + '</' + name + '>');
}

class Written {
  constructor(source) { this.source = source; }
  toString() { return this.source; }
}

// put sets the text of the element at a path below el and creates what is missing. null removes the element, and its parents if that leaves them empty.
export function put(el, path, value) {
  const top = el.documentElement || el;
  let at = top;
  if (value === null) {
    for (at = one(top, path); at && at !== top && !at.children.length;) {
      const up = at.parentNode;
      at.remove();
      at = up;
    }
    return;
  }
  for (const name of path.split('/')) {
    const next = one(at, name) || at.appendChild(at.ownerDocument.createElementNS(at.namespaceURI, name));
    at = next;
  }
  at.textContent = value;
}

// pretty indents a document.
export function pretty(doc) {
  const write = (el, depth) => {
    const pad = '  '.repeat(depth);
    if (!el.children.length) return pad + '<' + el.localName + (el.textContent ? '>' + escape(el.textContent) + '</' + el.localName + '>' : '/>');
    return pad + '<' + el.localName + '>\n' + kids(el).map((k) => write(k, depth + 1)).join('\n') + '\n' + pad + '</' + el.localName + '>';
  };
  return write(doc.documentElement || doc, 0);
}
