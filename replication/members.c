/* SPDX-License-Identifier: Apache-2.0 */
/* replication/members.c -- a group's configuration and its bytes. */
#include "replication/members.h"

enum { FORMAT = 1, PORT_MAX = 65535 };
/* A member's flags.  The last two need cluster version 2. */
enum { IS_VOTER = 1, IS_LEAVING = 2, IS_READ_REPLICA = 4, HAS_CAUGHT_UP = 8, FLAGS_KNOWN = 15 };

const struct member *
members_find(const struct members *members, uint32_t id)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->at[i].id == id)
            return &members->at[i];
    }
    return NULL;
}

uint32_t
members_voters(const struct members *members)
{
    uint32_t voters = 0;

    for (uint32_t i = 0; i < members->count; i++)
        voters += members->at[i].voter;
    return voters;
}

bool
members_is_voter(const struct members *members, uint32_t id)
{
    const struct member *member = members_find(members, id);

    return member != NULL && member->voter;
}

bool
members_is_settled(const struct members *members, uint32_t id, bool read_replica)
{
    const struct member *member = members_find(members, id);

    return member != NULL && (read_replica ? !member->voter && member->caught_up : member->voter);
}

bool
members_has_removed(const struct members *members, uint32_t id)
{
    return id != 0 && id < members->id_next && members_find(members, id) == NULL;
}

bool
members_address_is_sound(const char *address)
{
    const char *colon = strrchr(address, ':');
    unsigned port = 0;

    if (colon == NULL || colon == address || strlen(address) >= MEMBERS_ADDRESS_MAX)
        return false;
    for (const char *at = address; at < colon; at++) {
        if (*at <= ' ' || *at > '~' || *at == ',')
            return false;
    }
    for (const char *at = colon + 1; *at != '\0'; at++) {
        if (*at < '0' || *at > '9' || (port = port * 10 + (unsigned)(*at - '0')) > PORT_MAX)
            return false;
    }
    return port > 0;
}

void
members_address_encode(const char *address, struct ftk_buffer *buffer)
{
    FTK_ASSERT(members_address_is_sound(address));
    ftk_buffer_u8(buffer, (uint8_t)strlen(address));
    ftk_buffer_add(buffer, address, strlen(address));
}

void
members_address_decode(struct ftk_reader *reader, char address_out[MEMBERS_ADDRESS_MAX])
{
    size_t size = ftk_reader_u8(reader);

    memset(address_out, 0, MEMBERS_ADDRESS_MAX);
    if (size < MEMBERS_ADDRESS_MAX)
        ftk_reader_copy(reader, address_out, size);
    if (strlen(address_out) != size || !members_address_is_sound(address_out))
        reader->failed = true;
}

void
members_encode(const struct members *members, struct ftk_buffer *buffer)
{
    FTK_ASSERT(members_voters(members) > 0);
    ftk_buffer_u8(buffer, FORMAT);
    ftk_buffer_add(buffer, members->cluster, MEMBERS_UUID_BYTES);
    ftk_buffer_u32(buffer, members->id_next);
    ftk_buffer_u8(buffer, (uint8_t)members->count);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *member = &members->at[i];

        ftk_buffer_u32(buffer, member->id);
        ftk_buffer_add(buffer, member->uuid, MEMBERS_UUID_BYTES);
        ftk_buffer_u8(buffer, (member->voter ? IS_VOTER : 0) | (member->leaving ? IS_LEAVING : 0) |
                                  (member->read_replica ? IS_READ_REPLICA : 0) |
                                  (member->caught_up ? HAS_CAUGHT_UP : 0));
        ftk_buffer_u32(buffer, member->replaces);
        members_address_encode(member->peer_address, buffer);
        members_address_encode(member->client_address, buffer);
    }
}

ftk_status
members_decode(struct ftk_span bytes, struct members *members_out)
{
    struct ftk_reader reader = {.left = bytes};
    bool sound = ftk_reader_u8(&reader) == FORMAT;
    uint32_t id_before = 0;

    memset(members_out, 0, sizeof(*members_out));
    ftk_reader_copy(&reader, members_out->cluster, MEMBERS_UUID_BYTES);
    members_out->id_next = ftk_reader_u32(&reader);
    members_out->count = ftk_reader_u8(&reader);
    sound = sound && members_out->count <= MEMBERS_MAX;
    for (uint32_t i = 0; sound && i < members_out->count; i++) {
        struct member *member = &members_out->at[i];
        uint8_t flags;

        member->id = ftk_reader_u32(&reader);
        ftk_reader_copy(&reader, member->uuid, MEMBERS_UUID_BYTES);
        flags = ftk_reader_u8(&reader);
        member->voter = flags & IS_VOTER;
        member->leaving = flags & IS_LEAVING;
        member->read_replica = flags & IS_READ_REPLICA;
        member->caught_up = flags & HAS_CAUGHT_UP;
        member->replaces = ftk_reader_u32(&reader);
        members_address_decode(&reader, member->peer_address);
        members_address_decode(&reader, member->client_address);
        sound = member->id > id_before && member->id < members_out->id_next &&
                member->replaces < member->id && (flags & ~FLAGS_KNOWN) == 0;
        id_before = member->id;
    }
    if (sound && ftk_reader_ended(&reader) && members_voters(members_out) > 0)
        return FTK_OK;
    memset(members_out, 0, sizeof(*members_out));
    return FTK_FAIL(FTK_CORRUPT, "malformed configuration of %zu bytes", bytes.size);
}
