package conditions

import (
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
)

func TestEverySituationGivesWholeSentences(t *testing.T) {
	since := time.Unix(1_800_000_000, 0)
	for kind, row := range situations() {
		is := topology.Situation{Kind: kind}
		for _, words := range []driveWords{row.one, row.several} {
			for _, text := range []string{words.state, new(View).stateOf(words, is, &since), words.remedy, words.remedy + words.rebuild} {
				if text == "" || strings.Contains(text, "%") || strings.HasSuffix(text, ".") {
					t.Errorf("%s: got %q, want words without a last period", kind, text)
				}
			}
			if strings.Contains(words.remedy, "empty") {
				t.Errorf("%s: got %q, want no new disk for a drive that cannot be rebuilt", kind, words.remedy)
			}
		}
		if (row.one.dated == "") != (row.several.dated == "") || (row.one.rebuild == "") != (row.several.rebuild == "") {
			t.Errorf("%s: got %+v, want the same parts for one drive and for several", kind, row)
		}
	}
}

func TestCauseDecidesWhetherAnOutageExplainsAnUnreadyNode(t *testing.T) {
	for _, c := range []struct {
		node      status.Node
		explained bool
	}{
		{status.Node{NotReady: "any words", NotReadyCause: status.TooFewDrives}, true},
		{status.Node{NotReady: "too few drives have the keys", NotReadyCause: status.KeysMissing}, false},
	} {
		c.node.Name, c.node.State = "a1", "active"
		s := status.Status{Nodes: []status.Node{c.node, {Name: "b1", State: "down"}}}
		all := Of(View{Status: &s})
		i := slices.IndexFunc(all, func(o status.Condition) bool { return o.ID() == "not-ready:a1" })
		if i < 0 || all[i].Text != c.node.NotReady || (all[i].Cause != "") != c.explained {
			t.Errorf("%+v: got %+v, want its words, and a cause: %v", c.node, all, c.explained)
		}
	}
}

func TestWarningsUseValuesOrElseTheWordsOfTheNode(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	clock := func(c status.NodeClock) status.Status { return status.Status{WrongClocks: []status.NodeClock{c}} }
	slow := func(takes ...topology.Slowness) status.Status {
		return status.Status{Drives: []status.Drive{{Path: "/1", State: "active", SlowSince: &now, Slowness: takes}}}
	}
	late := topology.ClockFault{Cause: topology.ClockOutvoted, AheadMS: -time.Hour.Milliseconds()}
	for want, s := range map[string]status.Status{
		"The clock of node b1 is 1h0m0s behind most other nodes. The store": clock(status.NodeClock{Node: "b1", Fault: late}),
		"The clock of this node is 1h0m0s behind":                           clock(status.NodeClock{Node: onlyNode, Fault: late}),
		"The clock of node b1 is wrong or unconfirmed: its words. Whole.":   clock(status.NodeClock{Node: "b1", Text: "its words. Whole"}),
		"A small write takes 30.0 ms (others 2.0). It keeps": slow(topology.Slowness{Write: true, Seconds: 0.03,
			UsualSeconds: 0.002}),
	} {
		s.Ready = true
		_, warnings := Report(View{Status: &s, Now: now})
		if len(warnings) != 1 || !strings.Contains(warnings[0], want) {
			t.Errorf("got %q, want one warning with %q", warnings, want)
		}
	}
}
