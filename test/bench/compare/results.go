//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// result is one row in one layout, against one peer. A file of results has one on each line.
type result struct {
	AVX512  bool    `json:"avx512"`
	Layout  string  `json:"layout"`
	Row     string  `json:"row"`
	Against string  `json:"against"`
	Bytes   int     `json:"bytes,omitempty"` // see row
	Seconds float64 `json:"seconds"`         // of a run
	Own     outcome `json:"cairn"`
	Peer    outcome `json:"peer"`
}

// outcome has either a sample for each run, or an error.
type outcome struct {
	Samples []sample `json:"runs,omitempty"`
	Error   string   `json:"error,omitempty"`
}

// sample is one run. CPU times and syncs are for one operation.
type sample struct {
	Operations int     `json:"operations"`
	Rate       float64 `json:"rate"`       // operations per second
	LatencyMs  float64 `json:"latency_ms"` // the median
	CPUUs      float64 `json:"cpu_us"`     // of all nodes
	ClientUs   float64 `json:"client_us"`
	IdleCores  float64 `json:"idle_cores"` // that the other stores have used meanwhile
	Syncs      float64 `json:"syncs"`
	PeakMiB    float64 `json:"peak_mib"` // of the largest node, since its previous run
}

func rateOf(s sample) float64 { return s.Rate }
func cpuOf(s sample) float64  { return s.CPUUs }

// median returns the middle value, or the mean of the two in the middle. There must be at least one.
func median[T float64 | time.Duration](values []T) T {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func (o outcome) values(figure func(sample) float64) []float64 {
	var values []float64
	for _, s := range o.Samples {
		values = append(values, figure(s))
	}
	return values
}

func (o outcome) median(figure func(sample) float64) float64 { return median(o.values(figure)) }

// In both ratios, more is better for cairn. They exist only for a result without a failure.
func (r result) rateRatio() float64 { return r.Own.median(rateOf) / r.Peer.median(rateOf) }
func (r result) cpuRatio() float64  { return r.Peer.median(cpuOf) / r.Own.median(cpuOf) }

// gibPerCPUSecond returns how much data cairn has transferred for each second of CPU time on all its nodes.
func (r result) gibPerCPUSecond() float64 {
	return float64(r.Bytes) / gib / (r.Own.median(cpuOf) / 1e6)
}

// failure says which side has failed and why, or returns "".
func (r result) failure() string {
	switch {
	case len(r.Own.Samples) == 0:
		return "cairn failed: " + r.Own.Error
	case len(r.Peer.Samples) == 0:
		return r.Against + " failed: " + r.Peer.Error
	}
	return ""
}

// parseResults reads a file of results. A later result of the same comparison replaces the earlier one.
func parseResults(text []byte) ([]result, error) {
	var results []result
	number := 0
	for line := range bytes.Lines(text) {
		number++
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		if i := slices.IndexFunc(results, r.comparesTheSame); i >= 0 {
			results[i] = r
		} else {
			results = append(results, r)
		}
	}
	return results, nil
}

func (r result) comparesTheSame(other result) bool {
	return r.AVX512 == other.AVX512 && r.Layout == other.Layout && r.Row == other.Row && r.Against == other.Against
}

// filter returns the results that match.
func filter(results []result, match func(result) bool) []result {
	return slices.DeleteFunc(slices.Clone(results), func(r result) bool { return !match(r) })
}

func succeeded(r result) bool { return r.failure() == "" }
