//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"strings"
	"testing"

	"cairn/test/testkit"
)

func TestMedianIsTheMiddleOrTheMeanOfTheTwoInTheMiddle(t *testing.T) {
	for want, values := range map[float64][]float64{7: {7}, 2: {900, 1, 2}, 3: {4, 900, 1, 2}} {
		if got := median(values); got != want {
			t.Errorf("the median of %v is %v, want %v", values, got, want)
		}
	}
}

// measured returns a result against MinIO with these ratios. cairn's first two runs are outliers.
func measured(layout, row string, rateRatio, cpuRatio float64) result {
	own := outcome{Samples: []sample{{Rate: 1, CPUUs: 1e6}, {Rate: 1e6, CPUUs: 1}, {Rate: 1000 * rateRatio, CPUUs: 100}}}
	peer := outcome{Samples: []sample{{Rate: 1000, CPUUs: 100 * cpuRatio}}}
	return result{Layout: layout, Row: row, Bytes: mib, Against: againstMinIO, Own: own, Peer: peer}
}

const (
	largeGet   = "Repeated GET 16 MiB, 16 clients"
	restarted  = "Restart, 1 client"
	glacierPut = "GLACIER PUT 1 MiB, 16 clients"
)

func savedResults(t *testing.T) []result {
	glacier, previous := measured(sixDrives, glacierPut, 0.5, 0.4), measured(oneDrive, largeGet, 0.9, 0.8)
	glacier.Against, previous.Against = againstStandard, againstPrevious
	failed := measured(threeNodes, largeGet, 1, 1)
	failed.Peer = outcome{Error: "status 503"}
	wide, encrypted := measured(oneDrive, largeGet, 1.2, 2.5), measured(oneDrive, largeGet, 2, 3)
	restart := measured(sixDrives, restarted, 1, 1.1)
	encrypted.Against, restart.Bytes = againstEncrypted, 0
	wide.AVX512, encrypted.AVX512, restart.AVX512 = true, true, true
	var file bytes.Buffer
	for _, r := range []result{
		measured(oneDrive, largeGet, 0.1, 0.1), // is replaced
		measured(sixDrives, largeGet, 1.4, 2),
		measured(oneDrive, "a", 2, 1),
		measured(oneDrive, "b", 1.5, 1.9),
		measured(oneDrive, "c", 9, 9),
		measured(oneDrive, "d", 0.7, 0.6),
		glacier, previous, failed,
		measured(oneDrive, largeGet, 1.8, 1.7),
		restart, encrypted, wide,
	} {
		testkit.Must(t, json.NewEncoder(&file).Encode(r))
	}
	results, err := parseResults(file.Bytes())
	testkit.Must(t, err)
	return results
}

func TestSummaryUsesTheMediansOfTheLatestResultsOfEachProcessor(t *testing.T) {
	const columns = ": **ratio of the CPU times** (of the rates) | Layout | GiB per CPU second | Requests per second | Against MinIO"
	const want = `| With AVX-512` + columns + ` | Against MinIO with encryption |
| --- | --- | --- | --- | --- | --- |
| Repeated GET 16 MiB, 16 clients | One drive | 9.77 | 1,200 | **2.50** (1.20) | **3.00** (2.00) |
| Restart, 1 client | Six drives | – | 1,000 | **1.10** (1.00) | – |

| Without AVX-512` + columns + ` | Against previous cairn |
| --- | --- | --- | --- | --- | --- |
| Repeated GET 16 MiB, 16 clients | One drive | 9.77 | 1,800 | **1.70** (1.80) | **0.80** (0.90) |
| Repeated GET 16 MiB, 16 clients | Three nodes | 9.77 | 1,000 | failed | – |

| Without AVX-512, against MinIO | Rows | Twice the rate or half the CPU time | Median ratio of the rates | Below 1.5 |
| --- | --- | --- | --- | --- |
| One drive | 5 | 40% | 1.80 | 1 |
| Six drives | 1 | 100% | 1.40 | 1 |
| All | 6 | 50% | 1.65 | 2 |

| Worst rows | Layout | cairn per second | MinIO per second | Ratio | Of the CPU times |
| --- | --- | --- | --- | --- | --- |
| d | One drive | 700 | 1,000 | **0.70** | 0.60 |
| Repeated GET 16 MiB, 16 clients | Six drives | 1,400 | 1,000 | **1.40** | 2.00 |
| b | One drive | 1,500 | 1,000 | **1.50** | 1.90 |
| Repeated GET 16 MiB, 16 clients | One drive | 1,800 | 1,000 | **1.80** | 1.70 |
| a | One drive | 2,000 | 1,000 | **2.00** | 1.00 |

These rows have failed, and are not counted:

- Three nodes, Repeated GET 16 MiB, 16 clients: MinIO failed: status 503
`
	if got := summary(savedResults(t)); got != want {
		t.Errorf("the summary is\n%s\nwant\n%s", got, want)
	}
}

func TestChartShowsTheWorstCaseAgainstMinIO(t *testing.T) {
	var picture struct {
		Texts []string `xml:"text"`
	}
	testkit.Must(t, xml.Unmarshal([]byte(chart(savedResults(t))), &picture))
	if got, want := strings.Join(picture.Texts[1:], "|"), largeGet+"|1.70|MinIO = 1"; got != want {
		t.Errorf("the chart has the texts %q, want %q", got, want)
	}
}

func TestDamagedResultsAreRefusedWithTheirLine(t *testing.T) {
	if _, err := parseResults([]byte("{}\n{\"layout\n")); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("the error is %v, want one that names line 2", err)
	}
}
