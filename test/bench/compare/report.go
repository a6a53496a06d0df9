//go:build linux

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	tieRatio  = 1.5 // rows below it are close to a tie
	leadRatio = 2   // of the rate or the CPU time
	worstRows = 5
)

// summary returns the Markdown for docs/reference/benchmarks.md.
func summary(results []result) string {
	against := againstMinIO
	if !slices.ContainsFunc(results, func(r result) bool { return r.Against == againstMinIO }) {
		against = againstPrevious
	}
	compared := slices.DeleteFunc(slices.Clone(results), func(r result) bool { return r.Against != against || r.failure() != "" })
	parts := []string{headlineTable(results)}
	if len(compared) > 0 {
		parts = append(parts, distributionTable(compared), worstTable(compared))
	}
	var failures string
	for _, r := range results {
		if r.failure() != "" {
			failures += fmt.Sprintf("- %s, %s: %s\n", layoutTitle(r.Layout), r.Row, note(r))
		}
	}
	if failures != "" {
		parts = append(parts, "These rows have failed, and are not counted:\n\n"+failures)
	}
	return strings.Join(parts, "\n")
}

// headlineResults returns the results of a row in the layouts in which it is a headline row.
func headlineResults(results []result, r row, against string) []result {
	var found []result
	for _, layout := range r.headline {
		if i := indexOf(results, layout, r.name, against); i >= 0 {
			found = append(found, results[i])
		}
	}
	return found
}

func headlineTable(results []result) string {
	titles := []string{"Requests per second, **ratio of the rates** (of the CPU times)"}
	for _, l := range layouts() {
		titles = append(titles, l.title)
	}
	table := tableHead(titles...)
	for _, r := range allRows() {
		for _, against := range []string{againstMinIO, againstStandard, againstPrevious} {
			found := headlineResults(results, r, against)
			if len(found) == 0 {
				continue
			}
			cells := []string{r.name}
			if against != againstMinIO {
				cells[0] += ", against " + against
			}
			for _, l := range layouts() {
				cells = append(cells, headlineCell(found, l))
			}
			table += tableLine(cells...)
		}
	}
	return table
}

func headlineCell(found []result, l layout) string {
	i := slices.IndexFunc(found, func(r result) bool { return r.Layout == l.name })
	if i < 0 {
		return "–"
	}
	r := found[i]
	if r.failure() != "" {
		return "failed"
	}
	return fmt.Sprintf("%s, **%s** (%s)", number(r.Own.median(rateOf)), number(r.rateRatio()), number(r.cpuRatio()))
}

func distributionTable(compared []result) string {
	table := tableHead("Against "+compared[0].Against, "Rows", "Twice the rate or half the CPU time", "Median ratio of the rates", "Below 1.5")
	for _, l := range layouts() {
		inLayout := slices.DeleteFunc(slices.Clone(compared), func(r result) bool { return r.Layout != l.name })
		if len(inLayout) > 0 {
			table += distributionLine(l.title, inLayout)
		}
	}
	return table + distributionLine("All", compared)
}

func distributionLine(title string, results []result) string {
	var ratios []float64
	var leading, nearTie int
	for _, r := range results {
		ratios = append(ratios, r.rateRatio())
		if r.rateRatio() >= leadRatio || r.cpuRatio() >= leadRatio {
			leading++
		}
		if r.rateRatio() < tieRatio {
			nearTie++
		}
	}
	share := fmt.Sprintf("%d%%", 100*leading/len(results)) // rounded down, so that it claims no more than was measured
	return tableLine(title, fmt.Sprint(len(results)), share, number(median(ratios)), fmt.Sprint(nearTie))
}

func byRateRatio(a, b result) int { return cmp.Compare(a.rateRatio(), b.rateRatio()) }

func worstTable(compared []result) string {
	table := tableHead("Worst rows", "Layout", "cairn per second", compared[0].Against+" per second", "Ratio", "Of the CPU times")
	sorted := slices.SortedStableFunc(slices.Values(compared), byRateRatio)
	for _, r := range sorted[:min(worstRows, len(sorted))] {
		table += tableLine(r.Row, layoutTitle(r.Layout), number(r.Own.median(rateOf)), number(r.Peer.median(rateOf)),
			"**"+number(r.rateRatio())+"**", number(r.cpuRatio()))
	}
	return table
}

func layoutTitle(name string) string {
	for _, l := range layouts() {
		if l.name == name {
			return l.title
		}
	}
	return name
}
