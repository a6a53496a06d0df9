//go:build linux

package main

import (
	"cmp"
	"fmt"
	"html"
	"slices"
	"strings"
)

// chart returns an SVG with a bar for each headline row that moves bytes. It shows the layout and the kind of processor
// with which cairn did worst against MinIO.
func chart(results []result) string {
	const left, top, step, longestBar = 330, 44, 24, 370 // pixels
	var bars []result
	largest := 1.0
	headline := filter(results, func(r result) bool { return isHeadline(r) && r.Against == againstMinIO && succeeded(r) })
	for _, row := range allRows() {
		found := filter(headline, func(r result) bool { return r.Row == row.name && r.Bytes > 0 })
		if len(found) > 0 {
			worst := slices.MinFunc(found, func(a, b result) int { return cmp.Compare(a.cpuRatio(), b.cpuRatio()) })
			bars = append(bars, worst)
			largest = max(largest, worst.cpuRatio())
		}
	}
	scale, bottom := longestBar/largest, top+step*len(bars)
	const head = `<svg xmlns="http://www.w3.org/2000/svg" width="760" height="%d" font-family="sans-serif" font-size="13" fill="#222">`
	lines := []string{
		fmt.Sprintf(head, bottom+28),
		`<rect width="100%" height="100%" fill="#fff"/>`,
		`<text x="16" y="26" font-weight="bold">cairn’s GiB for each second of CPU time, divided by MinIO’s, in the worst case</text>`,
	}
	for i, r := range bars {
		y, ratio := top+step*i, r.cpuRatio()
		lines = append(lines,
			fmt.Sprintf(`<text x="%d" y="%d" text-anchor="end">%s</text>`, left-8, y+14, html.EscapeString(r.Row)),
			fmt.Sprintf(`<rect x="%d" y="%d" width="%.0f" height="18" fill="#6aa5d8"/>`, left, y, ratio*scale),
			fmt.Sprintf(`<text x="%.0f" y="%d">%s</text>`, left+max(1, ratio)*scale+6, y+14, number(ratio)))
	}
	lines = append(lines,
		fmt.Sprintf(`<path d="M%.0f %dV%d" stroke="#222" stroke-dasharray="3"/>`, left+scale, top-6, bottom),
		fmt.Sprintf(`<text x="%.0f" y="%d" text-anchor="middle">MinIO = 1</text>`, left+scale, bottom+16),
		"</svg>\n")
	return strings.Join(lines, "\n")
}
