//go:build linux

package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// sample is one measurement of a row.
type sample struct {
	row, unit, product, scheme string

	counters
	operations, disks int
	bytes, peakKiB    int64
	took, cpu         time.Duration
}

func (s sample) rate() float64 {
	if s.unit == megabytes {
		return float64(s.bytes) / 1e6 / s.took.Seconds()
	}
	return float64(s.operations) / s.took.Seconds()
}

// utilization returns the share of the time in which the average disk was busy.
func (s sample) utilization() float64 { return s.Busy.Seconds() / s.took.Seconds() / float64(s.disks) }

type report struct{ samples []sample }

// distinct returns the values of a field in the order of their first appearance.
func (r *report) distinct(field func(sample) string) (values []string) {
	for _, s := range r.samples {
		if !slices.Contains(values, field(s)) {
			values = append(values, field(s))
		}
	}
	return values
}

// median returns the sample with the median rate. Of two in the middle, it returns the slower one.
func (r *report) median(row, product string) (sample, bool) {
	rounds := slices.DeleteFunc(slices.Clone(r.samples), func(s sample) bool { return s.row != row || s.product != product })
	if len(rounds) == 0 {
		return sample{}, false
	}
	slices.SortFunc(rounds, func(a, b sample) int { return cmp.Compare(a.rate(), b.rate()) })
	return rounds[(len(rounds)-1)/2], true
}

func (r *report) print(w io.Writer, withCounters bool) {
	if len(r.samples) == 0 {
		return
	}
	products := r.distinct(func(s sample) string { return s.product })
	printHeader(w, slices.Concat([]string{"Row", "Scheme"}, products, []string{"Ratio"})...)
	var medians []sample
	for _, row := range r.distinct(func(s sample) string { return s.row }) {
		var schemes, cells []string
		var rates []float64
		for _, product := range products {
			cell := "–"
			if s, ok := r.median(row, product); ok {
				cell = fmt.Sprintf("%.1f %s", s.rate(), s.unit)
				medians, schemes, rates = append(medians, s), append(schemes, s.scheme), append(rates, s.rate())
			}
			cells = append(cells, cell)
		}
		ratio := "–"
		if len(rates) == 2 && rates[1] > 0 {
			ratio = fmt.Sprintf("%.2f", rates[0]/rates[1])
		}
		fmt.Fprintf(w, "| %s | %s | %s | %s |\n", row, strings.Join(slices.Compact(schemes), " / "), strings.Join(cells, " | "), ratio)
	}
	if !withCounters {
		return
	}
	printHeader(w, "Row", "Store", "Operations", "Seconds", "Seeks", "Flushes", "MB read", "MB written", "Disks busy", "CPU seconds", "Peak RSS")
	for _, s := range medians {
		fmt.Fprintf(w, "| %s | %s | %d | %.1f | %d | %d | %.0f | %.0f | %.0f %% | %.1f | %d MiB |\n", s.row, s.product, s.operations, s.took.Seconds(),
			s.Seeks, s.Flushes, float64(s.Read)/1e6, float64(s.Written)/1e6, 100*s.utilization(), s.cpu.Seconds(), s.peakKiB/1024)
	}
}

func printHeader(w io.Writer, titles ...string) {
	fmt.Fprintf(w, "\n| %s |\n%s|\n", strings.Join(titles, " | "), strings.Repeat("| --- ", len(titles)))
}
