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
	var parts []string
	for _, avx512 := range []bool{true, false} {
		ofKind := filter(results, func(r result) bool { return r.AVX512 == avx512 })
		parts = append(parts, processorSummary(ofKind)...)
	}
	return strings.Join(parts, "\n")
}

// processorSummary returns the tables for the results of one kind of processor. Headline rows alone give only one.
func processorSummary(results []result) []string {
	var parts []string
	if headline := filter(results, isHeadline); len(headline) > 0 {
		parts = append(parts, headlineTable(headline))
	}
	against := againstMinIO
	if !slices.ContainsFunc(results, func(r result) bool { return r.Against == againstMinIO }) {
		against = againstPrevious
	}
	compared := filter(results, func(r result) bool { return r.Against == against && succeeded(r) })
	if slices.ContainsFunc(compared, func(r result) bool { return !isHeadline(r) }) {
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
	return parts
}

func isHeadline(r result) bool { return slices.Contains(headlines()[r.Row], r.Layout) }

// headlineTable has a line for each row and layout, and a column for each peer that was measured.
func headlineTable(results []result) string {
	peers := slices.DeleteFunc([]string{againstMinIO, againstEncrypted, againstPrevious}, func(peer string) bool {
		return !slices.ContainsFunc(results, func(r result) bool { return r.Against == peer })
	})
	caption := processorTitle(results[0].AVX512) + ": **ratio of the CPU times** (of the rates)"
	titles := []string{caption, "Layout", "GiB per CPU second", "Requests per second"}
	for _, peer := range peers {
		titles = append(titles, "Against "+peer)
	}
	table := tableHead(titles...)
	for _, row := range allRows() {
		for _, l := range layouts() {
			found := filter(results, func(r result) bool { return r.Row == row.name && r.Layout == l.name })
			if len(found) > 0 {
				table += headlineLine(found, peers)
			}
		}
	}
	return table
}

// headlineLine shows the results of one row in one layout. If they are from several commands, cairn's own figures are those
// of the first column that has some.
func headlineLine(results []result, peers []string) string {
	const missing = "–"
	perCPUSecond, rate := missing, missing
	var ratios []string
	for _, peer := range peers {
		i := slices.IndexFunc(results, func(r result) bool { return r.Against == peer })
		if i < 0 {
			ratios = append(ratios, missing)
			continue
		}
		r := results[i]
		ratios = append(ratios, ratioCell(r))
		if rate == missing && len(r.Own.Samples) > 0 {
			rate = number(r.Own.median(rateOf))
			if r.Bytes > 0 {
				perCPUSecond = number(r.gibPerCPUSecond())
			}
		}
	}
	return tableLine(append([]string{results[0].Row, layoutTitle(results[0].Layout), perCPUSecond, rate}, ratios...)...)
}

func ratioCell(r result) string {
	if !succeeded(r) {
		return "failed"
	}
	return fmt.Sprintf("**%s** (%s)", number(r.cpuRatio()), number(r.rateRatio()))
}

func distributionTable(compared []result) string {
	caption := processorTitle(compared[0].AVX512) + ", against " + compared[0].Against
	table := tableHead(caption, "Rows", "Twice the rate or half the CPU time", "Median ratio of the rates", "Below 1.5")
	for _, l := range layouts() {
		inLayout := filter(compared, func(r result) bool { return r.Layout == l.name })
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
