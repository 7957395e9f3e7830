/*
 * unstable/bindings.h: support for language bindings. Includes all stable headers.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * NOTE
 *
 * UNSTABLE: any release may change or remove the declarations in this header, so code that uses them must be rebuilt
 * for each release. Their symbols are versioned per release, and the glibc loader rejects a mismatched library.
 */

#include "../client.h"
#include "../coordination.h"
#include "../evaluate.h"
#include "../snapshot.h"
