// Package upgrade brings a store of any earlier release to topology.FormatOldest, so that no other code has to know an
// older format. Only the state machines do, because they replay old logs, and the readers of old rows and files.
//
// A conversion rewrites no data. It has four steps, and a start repeats those that are missing:
//
//  1. Check refuses a store that cannot be converted safely, before anything is written.
//  2. The controller writes the format into drives.json and each drive.json before it opens a drive, so that no older
//     release starts there again.
//  3. Package rpc refuses nodes of older releases. They count as down, so a majority of upgraded nodes is enough.
//  4. The node that leads the system group proposes Commands. A restore applies them to the backup instead (ConvertRow).
//
// While a topology is Pending, a node runs only Raft, sessions, status and recovery. Their commands have the version
// FormatOldest already. The system group rejects some of them until step 4, so their loops must repeat them.
//
// A leader with 0.7.0 does not convert a store of format 6. But it finalizes its own format without the usual delay
// as soon as the files of one node name that format, and all nodes are up and support it. So step 2 triggers step 4 there.
package upgrade
