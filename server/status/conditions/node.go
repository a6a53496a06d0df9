package conditions

import (
	"fmt"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
)

// This file has the conditions that only a node itself can detect. The node passes the values, and sends the sentence,
// so that nodes of other releases can show it. A Trouble without a Text means that nothing is wrong.

// DataDirectoryFull is the condition of a data directory with only some bytes left.
func DataDirectoryFull(dir string, left int64) status.Trouble {
	return status.Trouble{Name: "data-directory-full", Text: fmt.Sprintf("%s are left in %s. Delete other files there, or enlarge the "+
		"file system: the node cannot save its state, and with audit records it refuses all requests", status.Bytes(left), dir)}
}

// DataDirectorySilent is the condition of a data directory whose free space cannot be read.
func DataDirectorySilent(dir string, err error) status.Trouble {
	return status.Trouble{Name: "data-directory-full", Text: fmt.Sprintf("The file system of %s does not respond: %v", dir, err)}
}

// DataDirectoryUnusable is the condition of a server that uses a stand-in for its data directory.
func DataDirectoryUnusable(dir, why string, isBack bool) status.Trouble {
	t := status.Trouble{Name: "data-directory-unusable"}
	if isBack {
		t.Text = dir + " works again, but the server still runs without it. Restart the server"
		return t
	}
	t.Text = fmt.Sprintf("%s cannot be used (%s), so the server keeps its keys in memory, and cannot write audit records. "+
		"Mount, repair or replace that disk, let the server's user write to it, and restart the server. "+
		"If the mount is gone on purpose, run 'cairn restore keys' before the restart", dir, why)
	return t
}

// CryptoFault is the condition of a node whose assembly has differed from the standard library.
func CryptoFault(fault error) status.Trouble {
	if fault == nil {
		return status.Trouble{}
	}
	return status.Trouble{Name: "crypto-fault", Text: fmt.Sprintf("cairn's own AES-GCM differs from the standard library (%v), "+
		"so the node has stopped using it. Test the machine's processor and memory, and restart the node with --standard-crypto. "+
		"If the hardware is sound, please report a bug", fault)}
}

// DirectoryFails is the condition of a node that cannot check the users of the LDAP directory.
func DirectoryFails(why string) status.Trouble {
	if why == "" {
		return status.Trouble{}
	}
	return status.Trouble{Name: "directory",
		Text: "Its users may keep their access, even if they are disabled there. Run 'cairn ldap test' to find the cause: " + why}
}

// LifecycleLate is the condition of lifecycle rules that do not keep up. waiting: one of them waits for something.
func LifecycleLate(due int64, oldest time.Time, waiting bool) status.Trouble {
	if due == 0 {
		return status.Trouble{}
	}
	advice := "Objects become due faster than cairn moves them. If 'cairn lifecycle status' shows that their number keeps growing, " +
		"upload them directly to the colder class, or add drives or nodes"
	if waiting {
		advice = "'cairn lifecycle status' shows the rules, and why they wait"
	}
	return status.Trouble{Name: "lifecycle-late",
		Text: fmt.Sprintf("Actions have been due since %s UTC (%d in all). %s", oldest.Format("2006-01-02 15:04"), due, advice)}
}

// ArchiveUnreadable is the condition of restores that wait, with one object that cannot be read.
func ArchiveUnreadable(bucket, key string, err error, waiting int) status.Trouble {
	return status.Trouble{Name: "archive-unreadable", Text: fmt.Sprintf("The data of %s/%q cannot be read (%v). Restores that wait: %d. "+
		"Bring back the drives that are down, or delete the version if it is lost", bucket, key, err, waiting)}
}

// UsersPartlyDisabled is the condition of users who have no active key, but can still sign in.
func UsersPartlyDisabled(users []string) status.Trouble {
	if len(users) == 0 {
		return status.Trouble{}
	}
	return status.Trouble{Name: "users-partly-disabled", Subject: "passwords",
		Text: fmt.Sprintf("An earlier release has disabled only the keys of %s (%d in all). "+
			"To end a user's password and links too, run 'cairn user disable NAME'. To keep them, add --key with one of its keys",
			strings.Join(users[:min(len(users), 10)], ", "), len(users))}
}

// CredentialsRevoked is the condition of a node that is configured with revoked credentials.
func CredentialsRevoked(names []string) status.Trouble {
	if len(names) == 0 {
		return status.Trouble{}
	}
	return status.Trouble{Name: "credentials-revoked", Text: fmt.Sprintf("Clients that use them are rejected. "+
		"Configure a new secret key for %s on every node, and restart the nodes that do not reload it", strings.Join(names, ", "))}
}

// AuditUndelivered is the condition of the audit records of a node that serves requests.
func AuditUndelivered(a *status.AuditNode) status.Trouble {
	t := status.Trouble{Name: "audit"}
	switch {
	case a.Refusing != "": // the node is not ready, and says why
	case a.Dropped > 0:
		t.Text = fmt.Sprintf("%d audit records were dropped since the start: see 'cairn audit status'", a.Dropped)
	case a.Trouble != "":
		t.Text = a.Trouble + ". The records wait: see 'cairn audit status'"
	}
	return t
}

// NodeCloned is the condition of a node whose clone was rejected.
func NodeCloned(node topology.NodeID, addresses []string) status.Trouble {
	return status.Trouble{Name: "node-cloned", Subject: string(node), Text: fmt.Sprintf("cairn has rejected the clone at %s, "+
		"which stays out of the cluster. Shut it down. If that machine is the original, its log says how to bring it back",
		strings.Join(addresses, ", "))}
}

// Namesake is how a node has met another cluster that uses one of its cluster's node names.
type Namesake struct {
	Address string // at which a node of the other cluster has responded
	Caller  string // of the other cluster, if that has called
}

// SecondCluster is the condition of a node name that another cluster uses too. empty: this store has no data.
func SecondCluster(node topology.NodeID, met Namesake, empty bool) status.Trouble {
	cause := fmt.Sprintf("The node at %s belongs to another cluster", met.Address)
	if met.Caller != "" {
		cause = fmt.Sprintf("Node %s of another cluster takes it for a member", met.Caller)
	}
	effect := "Clients may reach two stores"
	if empty {
		effect = "This store is empty, so it serves no requests"
	}
	return status.Trouble{Name: "second-cluster", Subject: string(node), Text: fmt.Sprintf(
		`%s. %s. If node %s was emptied or rolled back, stop it: see "A second cluster" in docs/failures/network.md`, cause, effect, node)}
}

// SuccessorWaits is the condition of a node whose place a new machine wants to take.
func SuccessorWaits(node topology.NodeID, addresses []string) status.Trouble {
	return status.Trouble{Name: "node-away", Subject: string(node), Text: fmt.Sprintf("A new machine at %s waits to take its place, "+
		"and its log says when. Stop that machine if it only lacks a mount or has the wrong name", strings.Join(addresses, ", "))}
}

// OlderRelease is the condition of a node whose release cannot work with this one.
func OlderRelease(node topology.NodeID) status.Trouble {
	return status.Trouble{Name: "node-away", Subject: string(node), Text: "It is running an older release. Stop it, upgrade it, and start it"}
}

// OtherGeneration is the condition of a node that runs in another generation of the metadata. current: the reporting
// node's own generation is the store's. hasChanges: the other node waits for an operator to give up its changes.
func OtherGeneration(node topology.NodeID, current, hasChanges bool) status.Trouble {
	t := status.Trouble{Name: "node-away", Subject: string(node)}
	switch {
	case !current:
		t.Text = "It is running, but in another generation of the metadata than this node. 'cairn recover' shows both sides"
	case hasChanges:
		t.Text = fmt.Sprintf("It has changes that a recovery or restore lacks. To give them up, run 'cairn rejoin %s'. "+
			"'cairn recover' shows both sides", node)
	default:
		t.Text = "It is running, but the store was recovered or restored without it. It rejoins once all metadata is available"
	}
	return t
}

// KeyService is the state of an external key service.
type KeyService struct {
	Name                 string
	Refuses, Unreachable bool
	Why                  string
	TokenExpires         time.Time // zero: never, or cairn renews it
}

// tokenSoon is how long before a key service's token expires operators are notified.
const tokenSoon = 7 * 24 * time.Hour

// KeyServiceFails is the condition of a key service that does not work, or soon will not.
func KeyServiceFails(s KeyService, now time.Time) status.Trouble {
	const lost = "Objects that are encrypted with its keys cannot be read until then"
	t := status.Trouble{Name: "key-service", Subject: s.Name}
	switch {
	case s.Refuses:
		t.Text = fmt.Sprintf("It rejects cairn's requests: %s. Correct its policies, or give cairn a new token "+
			"(docs/guides/encryption-keys.md). %s", s.Why, lost)
	case s.Unreachable:
		t.Text = fmt.Sprintf("It is unreachable: %s. Check the service and the network. %s", s.Why, lost)
	case !s.TokenExpires.IsZero() && s.TokenExpires.Sub(now) < tokenSoon:
		t.Text = fmt.Sprintf("Its token expires on %s, and cannot be renewed: give cairn a new one (docs/guides/encryption-keys.md). "+
			"Afterwards, objects that are encrypted with its keys cannot be read", status.Moment(s.TokenExpires))
	}
	return t
}

// UnreadyError is why a node serves no clients.
type UnreadyError struct {
	Cause   status.UnreadyCause
	Nodes   []string // NoMajority: those whose copies are down
	DataDir string   // AuditFails: the data directory, or "" if its disk cannot be used
	Err     error    // AuditFails and KeysMissing: the details
}

func (e *UnreadyError) Error() string {
	switch e.Cause {
	case status.NoLeader:
		return "the metadata has no leader"
	case status.NoMajority:
		return fmt.Sprintf("some metadata has no majority: bring back its copies on %s, or see 'cairn recover'", strings.Join(e.Nodes, ", "))
	case status.TooFewDrives:
		return "too few drives are up to store anything durably: 'cairn status' names those that are down"
	case status.SecondCluster:
		return "this store is empty, and another cluster uses one of its node names: run 'cairn status' on this node"
	case status.AuditFails:
		advice := "Mount or replace its disk, and restart the server"
		if e.DataDir != "" {
			advice = fmt.Sprintf("Free space in the data directory %s, or see 'cairn audit status'", e.DataDir)
		}
		return fmt.Sprintf("requests are rejected because they cannot be recorded: %v. %s", e.Err, advice)
	case status.KeysMissing:
		return fmt.Sprintf("objects can be neither read nor written without the encryption keys: %v", e.Err)
	}
	return string(e.Cause)
}

func (e *UnreadyError) Unwrap() error { return e.Err }
