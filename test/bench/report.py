#!/usr/bin/env python3
"""Prints the table of compare.py's results, and draws their chart.

  test/bench/report.py test/bench/results.jsonl docs/pictures/benchmarks.svg
"""
import html, json, statistics, sys


def distinct(results, field):
    return list(dict.fromkeys(result[field] for result in results))


def values(results, row, server, field="rate"):
    return [r[field] for r in results if r["row"] == row and r["server"] == server and field in r]


def median(*arguments):
    found = values(*arguments)
    return statistics.median(found) if found else None


def number(value):
    return "–" if value is None else f"{value:,.0f}" if value >= 100 else f"{value:.1f}"


def table(results):
    others = [server for server in distinct(results, "server") if server not in ("cairn", "limit")]
    pair = ["cairn", *others[:1]]
    titles = ["Requests per second", "cairn (range)", *(f"{server} (ratio)" for server in others), "Share of the limit",
              *(f"{title}: {', '.join(pair)}" for title in ("CPU µs", "Syncs", "Peak MiB"))]
    lines = [titles, ["---"] * len(titles)]
    for row in distinct(results, "row"):
        runs, rate, limit = values(results, row, "cairn"), median(results, row, "cairn"), median(results, row, "limit")
        cells = [row, number(rate) + (f" ({number(min(runs))} to {number(max(runs))})" if len(runs) > 1 else "")]
        for server in others:
            theirs = median(results, row, server)
            cells.append(f"{number(theirs)} (**{rate / theirs:.2f}**)" if theirs else "–")
        cells.append(f"{rate / limit:.0%}" if limit else "–")
        for field in "cpu_us", "syncs", "peak_mib":
            known = values(results, row, "cairn", field)
            cells.append("; ".join(number(median(results, row, server, field)) for server in pair) if known else "–")
        lines.append(cells)
    return "\n".join("| " + " | ".join(cells) + " |" for cells in lines)


def chart(results):
    """Returns an SVG with cairn's rate divided by MinIO's. It omits listings, whose ratio would dwarf all others."""
    ratios = {row: median(results, row, "cairn") / median(results, row, "MinIO")
              for row in distinct(results, "row") if values(results, row, "MinIO") and "listing" not in row}
    left, top, step = 260, 44, 24
    scale, bottom = 440 / max(1, *ratios.values()), top + step * len(ratios)
    shapes = ['<rect width="100%" height="100%" fill="#fff"/>',
              '<text x="16" y="26" font-weight="bold">cairn’s requests per second, divided by MinIO’s</text>']
    for i, (row, ratio) in enumerate(ratios.items()):
        y = top + step * i
        shapes += [f'<text x="{left - 8}" y="{y + 14}" text-anchor="end">{html.escape(row)}</text>',
                   f'<rect x="{left}" y="{y}" width="{ratio * scale:.0f}" height="18" fill="#6aa5d8"/>',
                   f'<text x="{left + max(1, ratio) * scale + 6:.0f}" y="{y + 14}">{ratio:.2f}</text>']
    shapes += [f'<path d="M{left + scale:.0f} {top - 6}V{bottom}" stroke="#222" stroke-dasharray="3"/>',
               f'<text x="{left + scale:.0f}" y="{bottom + 16}" text-anchor="middle">MinIO = 1</text>']
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="760" height="{bottom + 28}" font-family="sans-serif" font-size="13" fill="#222">'
    return "\n".join([head, *shapes, "</svg>\n"])


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    measured = [json.loads(line) for line in open(sys.argv[1])]
    print(table(measured))
    with open(sys.argv[2], "w", encoding="utf-8") as picture:
        picture.write(chart(measured))
