module kiln/raftstore

go 1.19

require (
	github.com/hashicorp/go-msgpack v0.5.5
	github.com/hashicorp/raft v1.1.2
	kiln v0.0.0
)

replace kiln => ../
