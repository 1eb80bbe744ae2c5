// SPDX-License-Identifier: Apache-2.0

package kiln

// #cgo pkg-config: kiln
import "C"
