package show

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
	"cairn/storage/topology"
)

// printGenerations writes what each drive holds, and the commands that choose between generations.
func printGenerations(w io.Writer, all []status.Generation) {
	second := func(t *time.Time) string {
		if t == nil {
			return "-"
		}
		return t.UTC().Format(time.DateTime)
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "GENERATION\tBEGAN (UTC)\tDRIVE\tGROUPS\tLAST CHANGE (UTC)\tSTATE")
	for _, g := range all {
		state := "current"
		if len(g.Rejoin) > 0 {
			state = "superseded, with changes of its own"
		} else if g.Superseded {
			state = "superseded"
		}
		for _, d := range g.Drives {
			terminal.Fprintf(table, "%s\t%s\t%s\t%d\t%s\t%s\n", g.ID, second(g.Began), d.Name, d.Groups, second(d.Changed), state)
		}
	}
	_ = table.Flush() // the caller checks w
	for _, g := range all {
		for _, name := range g.Rejoin {
			terminal.Fprintf(w, "To give up the changes on %s, run 'cairn rejoin %s'.\n", name, topology.ShellArgument(name))
		}
		if len(g.Rejoin) > 0 {
			terminal.Fprintf(w, "To continue with generation %s instead, run 'cairn recover --from %[1]s --plan' on one of its nodes.\n", g.ID)
		}
	}
}

// RecoverPlan writes the plan for operators.
func RecoverPlan(w io.Writer, p *status.RecoverPlan) {
	if len(p.Generations) > 0 {
		printGenerations(w, p.Generations)
	}
	if p.Stopped {
		fmt.Fprintln(w, "This node is stopped. For a recovery, start all remaining nodes, and run 'cairn recover' on one of them.")
		return
	}
	if p.Waits {
		fmt.Fprintln(w, "all metadata groups have a quorum, but the store may have been recovered on the other machine")
		terminal.Fprintf(w, "This node waits for: %s\n", strings.Join(p.Lost, ", "))
		fmt.Fprintln(w, "If you can, start that machine. Otherwise, this node can continue alone, with all writes that it has acknowledged.")
		fmt.Fprintln(w, "CAUTION: if you have run a recovery there, this node lacks all changes since then, including revoked access.")
		return
	}
	if p.Outdated {
		fmt.Fprintln(w, "all metadata groups have a quorum, but drives.json in the data directory is outdated")
		terminal.Fprintf(w, "It lists voters on these missing drives: %s\n", strings.Join(p.Lost, ", "))
		fmt.Fprintln(w, "If you can, bring them back. Otherwise, the recovery corrects that file, and changes no metadata.")
		printWaiting(w, p)
		return
	}
	if len(p.Groups) == 0 && len(p.Images) == 0 && p.From == "" {
		fmt.Fprintln(w, "all metadata groups have a quorum: there is nothing to recover")
		return
	}
	for _, g := range p.Groups {
		terminal.Fprintf(w, "metadata group %d (%s) has no quorum: %d of %d voters are left\n", g.ID, g.Holds, g.VotersLeft, g.Voters)
		if g.Refused != "" {
			terminal.Fprintf(w, "  CANNOT BE RECOVERED: %s\n", g.Refused)
		}
		for i, c := range g.Left {
			replica := c.Drive
			if c.Until != nil {
				replica = fmt.Sprintf("%s, last change %s", c.Drive, c.Until.UTC().Format("2006-01-02 15:04:05 UTC"))
			}
			switch {
			case i == 0 && g.Refused == "" && len(p.Rejected) > 0: // a rejected drive may have later changes
				terminal.Fprintf(w, "  %s: used for the recovery\n", replica)
			case i == 0 && g.Refused != "":
				terminal.Fprintf(w, "  %s: the newest\n", replica)
			case i == 0:
				terminal.Fprintf(w, "  %s: the newest, used for the recovery\n", replica)
			case c.Term == g.Left[0].Term && c.Index == g.Left[0].Index:
				terminal.Fprintf(w, "  %s: equally new\n", replica)
			case c.Term == g.Left[0].Term:
				terminal.Fprintf(w, "  %s: %s behind\n", replica, status.Plural(int(g.Left[0].Index-c.Index), "change"))
			default:
				terminal.Fprintf(w, "  %s: behind\n", replica)
			}
		}
	}
	present := slices.Concat(p.Rejected, p.Images)
	missing := slices.DeleteFunc(slices.Clone(p.Lost), func(name string) bool { return slices.Contains(present, name) })
	if len(missing) > 0 {
		terminal.Fprintf(w, "lost:  %s\n", strings.Join(missing, ", "))
	}
	if len(p.GivenUp) > 0 {
		terminal.Fprintf(w, "These running nodes are in other generations, and take no part: %s\n", strings.Join(p.GivenUp, ", "))
	}
	if len(present) > 0 {
		printImages(w, p)
	}
	if len(p.Unreadable) > 0 {
		fmt.Fprintln(w, "CAUTION: too few shards are left in these placement groups. Their objects can stay unreadable until lost drives return:")
	}
	for _, u := range p.Unreadable {
		terminal.Fprintf(w, "  %s with %s: %d of %d\n", u.Class, u.Scheme, u.Groups, u.Of)
	}
	for _, why := range p.Obstacles {
		terminal.Fprintf(w, "CANNOT START: %s\n", why)
	}
	switch {
	case p.Second:
		terminal.Fprintf(w, "CAUTION: generation %s is superseded. To continue with it hides all writes of later generations.\n", p.From)
		fmt.Fprintln(w, "If you can, start their nodes and drives instead.")
	case p.Interrupted:
		fmt.Fprintln(w, "A recovery was interrupted, and these drives serve nothing until you repeat it.")
	case len(present) > 0: // printImages has given the advice
	default:
		fmt.Fprintln(w, "If you can, bring back what is lost: then no data is lost.")
	}
	switch refused := slices.ContainsFunc(p.Groups, func(g status.RecoverGroup) bool { return g.Refused != "" }); {
	case len(p.Groups) == 0:
	case p.Next() == nil:
		fmt.Fprintln(w, "Otherwise, restore a backup: cairn cannot recover any of these groups.")
	case refused:
		fmt.Fprintln(w, "Otherwise, restore a backup: cairn can recover only some of these groups, and the data of the others stays unavailable.")
		fmt.Fprintln(w, "The groups that it can recover lack all writes after the times shown above.")
	case p.Second: // its caution has described the loss
	case len(present) > 0:
		fmt.Fprintln(w, "Otherwise, cairn recovers the groups from the replicas shown above.")
	case len(p.Unreadable) > 0:
		fmt.Fprintln(w, "If the loss is permanent, cairn recovers the groups from the newest replicas.")
		fmt.Fprintln(w, "The last writes before the loss may then be missing.")
	default:
		fmt.Fprintln(w, "If the loss is permanent, cairn recovers the groups from the newest replicas.")
		fmt.Fprintln(w, "The last writes before the loss may then be missing. Everything up to the last changes shown above is kept.")
	}
	printWaiting(w, p)
}

// printWaiting says what waits for a confirmation after the recovery.
func printWaiting(w io.Writer, p *status.RecoverPlan) {
	if !p.ConfirmsAccess {
		fmt.Fprintln(w, "After the recovery, users, public access and automatic deletions wait for 'cairn confirm'. The root credentials work.")
		return
	}
	fmt.Fprintln(w, "This is the second of two copies, so the recovery also confirms its users, keys and public access.")
	fmt.Fprintln(w, "If you have revoked any of them while this copy was down, revoke them again.")
	fmt.Fprintln(w, "Lifecycle rules and other automatic deletions wait for 'cairn confirm'.")
}

// printImages says which writes are at stake if drives were put back from snapshots.
func printImages(w io.Writer, p *status.RecoverPlan) {
	if len(p.Images) > 0 {
		terminal.Fprintf(w, "only old images are left: %s\n", strings.Join(p.Images, ", "))
		fmt.Fprintln(w, "The recovery continues with these images, and gives up all writes that they lack.")
		fmt.Fprintln(w, "In --lost, their names mean that their latest state is lost.")
	}
	if len(p.Rejected) > 0 {
		terminal.Fprintf(w, "present, but rejected as old images: %s\n", strings.Join(p.Rejected, ", "))
		fmt.Fprintln(w, "CAUTION: if these drives served clients after they were put back, the recovery gives up those writes.")
		fmt.Fprintln(w, "Objects that were written after the snapshot are lost, too, if too few of their shards are on the other drives.")
		fmt.Fprintln(w, `To keep the writes to the images instead, see "A snapshot was put back" in docs/failures/recovery.md.`)
	}
	fmt.Fprintln(w, "If you can, bring back all drives in their latest state.")
}
