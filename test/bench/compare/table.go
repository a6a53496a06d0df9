//go:build linux

package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// disturbingCores is how much CPU time the idle stores may use before a row says so.
const disturbingCores = 0.1

func tableLine(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func tableHead(titles ...string) string {
	return tableLine(titles...) + tableLine(slices.Repeat([]string{"---"}, len(titles))...)
}

// number formats a figure that is not negative with about three digits, and with commas between thousands.
func number(value float64) string {
	switch {
	case value < 10:
		return strconv.FormatFloat(value, 'f', 2, 64)
	case value < 100:
		return strconv.FormatFloat(value, 'f', 1, 64)
	}
	digits := strconv.FormatFloat(value, 'f', 0, 64)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// detailsHead begins the table of all figures. Where a cell has two, the first is cairn's.
func detailsHead() string {
	return tableHead("Processor", "Layout", "Row", "Against", "Rate ratio", "CPU ratio", "Per second", "CPU µs", "Client's CPU µs",
		"Median ms", "Syncs", "Peak MiB", "Spread of the rate, %", "Note")
}

func detailsTable(results []result) string {
	table := detailsHead()
	for _, r := range results {
		table += detailsLine(r)
	}
	return table
}

func detailsLine(r result) string {
	both := func(figure func(outcome) float64) string {
		texts := []string{"–", "–"}
		for i, o := range []outcome{r.Own, r.Peer} {
			if len(o.Samples) > 0 {
				texts[i] = number(figure(o))
			}
		}
		return strings.Join(texts, "; ")
	}
	medians := func(figure func(sample) float64) string {
		return both(func(o outcome) float64 { return o.median(figure) })
	}
	rateRatio, cpuRatio := "–", "–"
	if r.failure() == "" {
		rateRatio, cpuRatio = number(r.rateRatio()), number(r.cpuRatio())
	}
	return tableLine(processorTitle(r.AVX512), r.Layout, r.Row, r.Against, rateRatio, cpuRatio, medians(rateOf), medians(cpuOf),
		medians(func(s sample) float64 { return s.ClientUs }),
		medians(func(s sample) float64 { return s.LatencyMs }),
		medians(func(s sample) float64 { return s.Syncs }),
		medians(func(s sample) float64 { return s.PeakMiB }),
		both(spreadPercent), note(r))
}

// spreadPercent returns the difference between the fastest and the slowest run, as a share of the median.
func spreadPercent(o outcome) float64 {
	rates := o.values(rateOf)
	return 100 * (slices.Max(rates) - slices.Min(rates)) / median(rates)
}

func note(r result) string {
	if failure := r.failure(); failure != "" {
		return strings.NewReplacer("|", `\|`, "\n", "; ").Replace(failure)
	}
	idleCores := func(s sample) float64 { return s.IdleCores }
	own, peer := r.Own.median(idleCores), r.Peer.median(idleCores)
	if max(own, peer) > disturbingCores {
		return fmt.Sprintf("the idle stores used %.2f; %.2f cores", own, peer)
	}
	return ""
}
