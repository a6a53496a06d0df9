package controller

import (
	"fmt"
	"path/filepath"
	"strings"
)

// rejected.txt stores only the text of why a machine must stay out, and other releases send the same. So these texts are a
// stored format, although operators read them too. They never change.
const (
	forkedReason       = "This machine was removed from the cluster, which was recovered without it"
	twoHistoriesReason = "The store has two histories, because this machine and another one each continued without the other"

	// formerMachineReason is followed by the name of the node.
	formerMachineReason = "This machine was removed from the cluster, and another one has joined as node "
)

// rejectedText adds the advice to a reason from rejected.txt.
func rejectedText(cfg *Config, why string) string {
	if why == twoHistoriesReason {
		return fmt.Sprintf("%s. These drives keep the writes that the other one lacks. To compare both and choose one, delete %s, "+
			"start this machine while the other one runs, and run 'cairn recover'", why, filepath.Join(cfg.DataDir, rejectedName))
	}
	if node, ok := strings.CutPrefix(why, formerMachineReason); ok {
		return "This machine was replaced: another one has joined as node " + node + ". Disable cairn here, and keep the drives until " +
			"'cairn status' in the cluster says that the data is healthy. You can then empty them and the data directory, " +
			"and let this machine join under another name"
	}
	if why == forkedReason {
		return why + ". Its drives may have acknowledged writes that the others lack. " +
			"Salvage these as docs/failures/lost-data.md describes, and wait until 'cairn status' in the cluster says that the data is healthy. " +
			"You can then empty the drives and the data directory, and let it join again"
	}
	return fmt.Sprintf("%s. If this is the original, or a clone that should replace the other machine, shut that one down permanently, "+
		"delete %s, and restart this one. Otherwise, keep its drives until 'cairn status' says that the data is healthy. "+
		"You can then empty them and the data directory, and let it join under another name",
		why, filepath.Join(cfg.DataDir, rejectedName))
}
