// Package overview computes what the store reports about itself. Each node describes its own state in a NodeReport. The
// functions here combine the topology and the looks of all nodes into the rows of package status, and the workers
// remember what one look cannot show, such as rates and findings. Nothing here changes the store. Package core
// collects the looks.
//
// # How long data movement takes
//
// The node that leads the system group asks the drives every five seconds how much data their
// placement groups take (MoveTracker). So the remaining bytes are known. Except in balancing, a
// chunk counts as 192 KiB more than its size, because small chunks take time, too. The estimate
// uses the last third of the time: a drive that became slower shows soon, and changing load from
// clients has little effect. No time is shown before half a minute has been observed or a quarter
// of the data has moved. Each node estimates when the store will be full. For that, it stores the
// usage of all drives for a week (room.json).
package overview
