// A line chart.

import { h, fill, svg } from './dom.js';
import { button, card, table } from './ui.js';
import { clock } from './format.js';

const W = 640, H = 170;

// chart draws lines over time, with a table for screen readers. With pick, the user can select a point in either, and the table has all points with a value. mark of the result draws a line at a time.
export function chart(title, points, lines, say, label = clock, pick) {
  const top = Math.max(...points.flatMap((p) => lines.map((l) => l[1](p))), 1e-9) * 1.1;
  const at = (i) => (points.length < 2 ? 0 : i / (points.length - 1) * W);
  const y = (v) => H - v / top * H;
  const marker = svg('path', { class: 'line marker' });
  const pic = svg('svg', { viewBox: '0 0 ' + W + ' ' + H, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    [0.25, 0.5, 0.75].map((f) => svg('line', { x1: 0, x2: W, y1: H * f, y2: H * f, class: 'grid' })),
    lines.flatMap(([, value, kind]) => {
      const path = points.map((p, i) => (i ? 'L' : 'M') + at(i).toFixed(1) + ' ' + y(value(p)).toFixed(1)).join('');
      return [svg('path', { d: path + 'L' + W + ' ' + H + 'L0 ' + H + 'z', class: 'area ' + kind }), svg('path', { d: path, class: 'line ' + kind })];
    }), marker);
  const last = points.at(-1) || {};
  const tip = h('p', { class: 'legend' });
  const legend = (p, t) => fill(tip, lines.map(([name, value, kind]) => h('span', null, h('i', { class: 'dot ' + kind }), name + ' ', h('strong', null, say(value(p))))), t && h('span', { class: 'quiet' }, label(t)));
  legend(last, pick && last.at);
  const pointAt = (e) => {
    const r = plot.getBoundingClientRect();
    return points[Math.max(0, Math.min(points.length - 1, Math.round((e.clientX - r.left) / r.width * (points.length - 1))))];
  };
  const plot = h('div', { class: 'plot', onclick: (e) => pick?.(pointAt(e)), onpointermove: (e) => legend(pointAt(e), pointAt(e).at), onpointerleave: () => legend(last, pick && last.at) }, h('span', { class: 'top' }, say(top / 1.1)), pic);
  const some = points.filter((p, i) => (pick ? lines.some((l) => l[1](p)) : i % Math.ceil(points.length / 12) === 0));
  const el = card(title, tip, plot, h('div', { class: 'axis', aria: { hidden: 'true' } }, points.length > 0 && [h('span', null, label(points[0].at)), h('span', null, label(last.at))]),
    h('details', null, h('summary', null, 'Show as table'), table(title, ['Time', ...lines.map((l) => l[0])], some.map((p) => [pick ? button(label(p.at), () => pick(p), { small: true }) : label(p.at), ...lines.map((l) => say(l[1](p)))]))));
  el.mark = (t) => marker.setAttribute('d', 'M' + at(points.findLastIndex((p) => new Date(p.at) - 1 <= new Date(t))) + ' 0V' + H);
  return el;
}
