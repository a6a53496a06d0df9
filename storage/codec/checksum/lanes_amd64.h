// How blocks of 64 bytes from 16 places become 16 vectors, of which each has one word of all places. SI points to the places, CX is how far into
// each; R8 and Z8 to Z11 are scratch.

// AHEAD is how many bytes ahead each lane is prefetched. Data that has waited for a batch is no longer in the core's caches.
#define AHEAD 256

// LOAD16 reads the block of one lane.
#define LOAD16(from, row) \
	MOVQ       from(SI), R8;    \
	PREFETCHT0 AHEAD(R8)(CX*1); \
	VMOVDQU32  (R8)(CX*1), row

// TURN16 turns four rows: each 128 bits then hold one word of the four.
#define TURN16(r0, r1, r2, r3) \
	VPUNPCKLDQ  r1, r0, Z8;   \
	VPUNPCKHDQ  r1, r0, Z9;   \
	VPUNPCKLDQ  r3, r2, Z10;  \
	VPUNPCKHDQ  r3, r2, Z11;  \
	VPUNPCKLQDQ Z10, Z8, r0;  \
	VPUNPCKHQDQ Z10, Z8, r1;  \
	VPUNPCKLQDQ Z11, Z9, r2;  \
	VPUNPCKHQDQ Z11, Z9, r3

// JOIN16 puts the 128 bits of four times four lanes together: words i, i+4, i+8 and i+12.
#define JOIN16(r0, r1, r2, r3) \
	VSHUFI32X4 $0x88, r1, r0, Z8;   \
	VSHUFI32X4 $0x88, r3, r2, Z9;   \
	VSHUFI32X4 $0xdd, r1, r0, Z10;  \
	VSHUFI32X4 $0xdd, r3, r2, Z11;  \
	VSHUFI32X4 $0x88, Z9, Z8, r0;   \
	VSHUFI32X4 $0x88, Z11, Z10, r1; \
	VSHUFI32X4 $0xdd, Z9, Z8, r2;   \
	VSHUFI32X4 $0xdd, Z11, Z10, r3
