/* See printed_command.h. */
#include "tools/cli/printed_command.h"

#include <string.h>

#include "base/cluster_tag.h"
#include "client/cluster_identity.h"
#include "tools/cli/shell_word.h"

struct printed_command printed_command(const struct ctl *ctl, const char *name)
{
    char id[FILE_ACCESS_CLUSTER_BYTES];
    file_access_cluster(ctl->cairn, id);
    const struct printed_command plain = printed_command_for(id, name);
    struct printed_command command = plain;
    size_t size = strlen(command.text);
    for (size_t i = 0; i < SETTING_COUNT && size < sizeof command.text; i++) {
        if (ctl->settings[i]) {
            size += (size_t)snprintf(command.text + size, sizeof command.text - size, " --%s %s",
                                     ctl_setting_options[i], shell_word(ctl->settings[i]).text);
        }
    }
    /* With only some of the options, the default credentials could go to these endpoints. */
    return size < sizeof command.text ? command : plain;
}

struct printed_command printed_command_for(const char *cluster_id, const char *name)
{
    struct printed_command command;
    /* If the id is unknown, the command is refused until the user has filled it in. */
    cluster_id = printed_command_is_id(cluster_id) ? cluster_id : "ID";
    (void)snprintf(command.text, sizeof command.text, "cairn %s --cluster %.*s", name,
                   CLUSTER_TAG_DIGITS, cluster_id);
    return command;
}

bool printed_command_is_id(const char *text)
{
    size_t digits = strspn(text, "0123456789abcdef");
    return text[digits] == '\0' && digits >= CLUSTER_TAG_DIGITS &&
           digits < FILE_ACCESS_CLUSTER_BYTES;
}

int printed_command_check(const struct ctl *ctl, struct cairn *cairn, struct err *err)
{
    if (!ctl->cluster_id) {
        return 0;
    }
    struct cluster_identity found;
    int status = cluster_identity_find(cairn, &found);
    if (status != 0) {
        return err_set(err, status, "%s", cairn_last_error(cairn));
    }
    size_t digits = strlen(ctl->cluster_id);
    if (strncmp(found.id, ctl->cluster_id, digits) == 0) {
        return 0;
    }
    char name[32];
    return err_set(err, ERR_CLUSTER_MISMATCH,
                   "this command is for cluster %s, not for cluster %.*s (%s) at %.*s; choose the "
                   "right one with --endpoints or CAIRN_CLIENT_FILE, or omit --cluster if `cairnd "
                   "recover` has changed its id",
                   ctl->cluster_id, (int)digits, found.id,
                   ctl_escape(found.name, strlen(found.name), name, sizeof name),
                   (int)strcspn(ctl->endpoints, ","), ctl->endpoints);
}
